namespace DistCache.Entries;

/// <summary>
/// Members tell each other to drop copies by bucket and not by key: what a primary remembers of the copies elsewhere has a fixed size, whatever is evicted, and a
/// message has no key. The price is that a write drops the few copies in the same bucket too.
/// </summary>
internal static class KeyBucket
{
    public const int Count = 1 << 16;

    /// <summary>The low 16 bits of the key's CRC-32C, which processors compute eight bytes at a time: each write and each read of a copy needs it.</summary>
    public static ushort Of(ReadOnlySpan<byte> key) => (ushort)Crc32C.Of(key);
}
