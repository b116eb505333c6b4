namespace DistCache;

/// <summary>How much memory this node uses for the cache, and which entries it accepts and keeps.</summary>
public sealed class MemoryOptions
{
    /// <summary>
    /// The memory budget in bytes, from 512 KiB (2 MiB if the system's pages have 64 KiB) to 128 GiB. It counts everything: keys, values,
    /// headers, index, unused room in pages. The default is 256 MiB or an eighth of the memory that is available to the process, whichever
    /// is smaller.
    /// </summary>
    public long SizeLimit { get; set; } = Math.Min(256L << 20, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes / 8);

    /// <summary>Which entries are evicted first when the budget is used up. The default is <see cref="Eviction.Lru"/>.</summary>
    public Eviction Eviction { get; set; } = Eviction.Lru;

    /// <summary>The maximum length of a key in bytes of UTF-8, from 1 to 4,096. The default is 4,096.</summary>
    public int MaximumKeyBytes { get; set; } = 4_096;

    /// <summary>The maximum length of a value in bytes, from 0 to 67,108,864 (64 MiB). The default is 64 MiB.</summary>
    public int MaximumValueBytes { get; set; } = 64 << 20;

    /// <summary>How long an entry lives if its writer sets no expiration. By default such entries do not expire.</summary>
    public TimeSpan? DefaultExpiration { get; set; }
}
