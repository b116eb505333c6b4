namespace DistCache.Entries;

/// <summary>
/// Groups keys into buckets for the invalidation of near copies. Members invalidate by bucket and not by key, so a primary tracks the near
/// copies of other nodes in a fixed amount of memory, whatever is evicted, and an invalidation message carries no key. The price is that a
/// write also drops the few other near copies in the same bucket.
/// </summary>
internal static class KeyBucket
{
    public const int Count = 1 << 16;

    /// <summary>
    /// The low 16 bits of the key's CRC-32C, which processors compute eight bytes at a time. The hash must be fast, because every write and
    /// every read of a near copy computes it.
    /// </summary>
    public static ushort Of(ReadOnlySpan<byte> key) => (ushort)Crc32C.Of(key);
}
