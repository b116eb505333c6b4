using System.Text;

namespace DistCache.Entries;

/// <summary>
/// A 64-bit hash that is the same in every process, on every machine and in every release, because nodes compare ring points, origins and
/// digests. It is FNV-1a followed by the finalizer of MurmurHash3, because FNV alone distributes the last bytes poorly. The hash has no
/// secret key, so it must not be used for hash tables whose keys an attacker may choose.
/// </summary>
internal static class StableHash
{
    private const ulong OffsetBasis = 0xCBF29CE484222325;
    private const ulong Prime = 0x100000001B3;

    public static ulong Compute(ReadOnlySpan<byte> bytes) => Compute(bytes, OffsetBasis);

    /// <summary>Continues the hash <paramref name="seed"/> with <paramref name="bytes"/>, so that several parts form one hash.</summary>
    public static ulong Compute(ReadOnlySpan<byte> bytes, ulong seed)
    {
        var hash = seed;
        foreach (var b in bytes)
        {
            hash = (hash ^ b) * Prime;
        }

        return Mix(hash);
    }

    public static ulong Compute(string text) => Compute(Encoding.UTF8.GetBytes(text));

    public static ulong Mix(ulong hash)
    {
        hash ^= hash >> 33;
        hash *= 0xFF51AFD7ED558CCD;
        hash ^= hash >> 33;
        hash *= 0xC4CEB9FE1A85EC53;
        return hash ^ (hash >> 33);
    }
}
