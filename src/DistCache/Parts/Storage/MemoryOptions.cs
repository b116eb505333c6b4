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

    /// <summary>
    /// The beginnings of keys whose entries are protected from eviction as sessions and sign-in tickets are, such as <c>cart:</c>. Write a
    /// prefix as the application passes its keys; it is case-sensitive and has no wildcards. At most 64 prefixes, the same on all nodes.
    /// </summary>
    public IList<string> ProtectedPrefixes { get; } = [];

    /// <summary>
    /// The part of the memory for entries up to which sessions, sign-in tickets and entries under <see cref="ProtectedPrefixes"/> are not
    /// evicted, from 0 to 0.75. The default is 0.5, and 0 turns the protection off. The share is not reserved: other entries use what the
    /// protected entries leave free. Beyond the share, protected entries are evicted by age like other entries.
    /// </summary>
    public double ProtectedShare { get; set; } = 0.5;

    /// <summary>The maximum length of a key in bytes of UTF-8, from 1 to 4,096. The default is 4,096.</summary>
    public int MaximumKeyBytes { get; set; } = 4_096;

    /// <summary>The maximum length of a value in bytes, from 0 to 67,108,864 (64 MiB). The default is 64 MiB.</summary>
    public int MaximumValueBytes { get; set; } = 64 << 20;

    /// <summary>How long an entry lives if its writer sets no expiration. By default such entries do not expire.</summary>
    public TimeSpan? DefaultExpiration { get; set; }

    // The key prefixes of the application's keyed caches. A protected prefix also applies behind each of them.
    internal List<string> PrefixesOfKeyedCaches { get; } = [];
}
