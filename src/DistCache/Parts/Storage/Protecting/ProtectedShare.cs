namespace DistCache.Storage;

/// <summary>
/// Counts the memory of the protected values in all shards, and compares it with their share of the budget. The share belongs to the
/// whole store, so a shard that happens to hold many protected values does not evict them. Thread-safe.
/// </summary>
/// <param name="limitBytes">The share.</param>
/// <param name="pageLimitBytes">
/// The share also counts as exceeded if the protected values need more than this in whole pages. Each size class takes pages of its own, so
/// in a small budget a few values of many sizes could otherwise leave no page for other entries.
/// </param>
internal sealed class ProtectedShare(long limitBytes, long pageLimitBytes)
{
    /// <summary>What an entry takes besides its chunk: about 11 bytes in the index, and 8 for the frequency counters of LFU.</summary>
    public const int TableBytesPerEntry = 16;

    private long _certainBytes;
    private long _presumedBytes;
    private long _certainPageBytes;
    private long _presumedPageBytes;

    public long LimitBytes => limitBytes;

    public long PageLimitBytes => pageLimitBytes;

    public long UsedBytes => Volatile.Read(ref _certainBytes) + Volatile.Read(ref _presumedBytes);

    /// <summary>Whether the values in <see cref="Segment.Presumed"/> may be evicted.</summary>
    public bool IsExceeded => ExcessBytes(countsPresumed: true) > 0;

    /// <summary>
    /// Whether the values in <see cref="Segment.Protected"/> may be evicted. Presumed values do not count here, so an application that
    /// uses GUIDs as the keys of many ordinary entries does not push the other protected values out of the share.
    /// </summary>
    public bool IsExceededByCertain => ExcessBytes(countsPresumed: false) > 0;

    /// <summary>The bytes of the values that are beyond the share, with or without the presumed values.</summary>
    public long ExcessBytes(bool countsPresumed)
    {
        var bytes = countsPresumed ? UsedBytes : Volatile.Read(ref _certainBytes);
        var pageBytes = Volatile.Read(ref _certainPageBytes) + (countsPresumed ? Volatile.Read(ref _presumedPageBytes) : 0);
        return Math.Max(0, Math.Max(bytes - limitBytes, pageBytes - pageLimitBytes));
    }

    /// <summary>
    /// The part of a shard's protected bytes that the share covers. The excess is divided among the shards in proportion to what they hold.
    /// </summary>
    public long CoveredBytes(ShardCounters shard)
    {
        var (certain, presumed) = (Volatile.Read(ref _certainBytes), Volatile.Read(ref _presumedBytes));
        return certain + presumed <= limitBytes ? shard.ProtectedBytes
            : certain >= limitBytes ? (long)((double)(shard.ProtectedBytes - shard.PresumedBytes) * limitBytes / certain)
            : shard.ProtectedBytes - (long)((double)shard.PresumedBytes * (certain + presumed - limitBytes) / presumed);
    }

    public void Add(Segment segment, long bytes, long pageBytes)
    {
        Interlocked.Add(ref segment == Segment.Protected ? ref _certainBytes : ref _presumedBytes, bytes);
        if (pageBytes != 0)
        {
            Interlocked.Add(ref segment == Segment.Protected ? ref _certainPageBytes : ref _presumedPageBytes, pageBytes);
        }
    }
}
