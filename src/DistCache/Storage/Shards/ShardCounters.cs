namespace DistCache.Storage;

/// <summary>A shard's counters, guarded by its lock.</summary>
internal sealed class ShardCounters
{
    public long Tombstones { get; set; }

    /// <summary>The bytes of all keys and values.</summary>
    public long PayloadBytes { get; set; }

    /// <summary>The bytes that tombstones take.</summary>
    public long TombstoneBytes { get; set; }

    /// <summary>Hits under the lock. <see cref="StripedReadBuffer"/> counts the other hits, and all misses.</summary>
    public long Hits { get; set; }

    public long EvictedForSize { get; set; }

    public long Expired { get; set; }

    public long TombstonesDropped { get; set; }

    public MemoryStatistics AddTo(in MemoryStatistics sum, int entries) =>
        sum with
        {
            Entries = sum.Entries + entries,
            Tombstones = sum.Tombstones + Tombstones,
            PayloadBytes = sum.PayloadBytes + PayloadBytes,
            TombstoneBytes = sum.TombstoneBytes + TombstoneBytes,
            Hits = sum.Hits + Hits,
            EvictedForSize = sum.EvictedForSize + EvictedForSize,
            Expired = sum.Expired + Expired,
            TombstonesDropped = sum.TombstonesDropped + TombstonesDropped,
        };
}
