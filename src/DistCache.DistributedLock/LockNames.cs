using System.Buffers;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text.Unicode;

namespace DistCache.DistributedLock;

/// <summary>Maps any string to a name that the node accepts. All releases must map alike, or two processes get the same lock.</summary>
internal static class LockNames
{
    /// <summary>Leaves room for the prefix of a keyed cache, also if the application has lowered <c>Memory.MaximumKeyBytes</c>.</summary>
    private const int MaximumPlainBytes = 200;

    private const string HashMark = "sha256:";

    public static string ToNameInCluster(string name)
    {
        Span<byte> utf8 = stackalloc byte[MaximumPlainBytes];
        var fits = Utf8.FromUtf16(name, utf8, out _, out _, replaceInvalidSequences: false) == OperationStatus.Done;

        // A name that looks like a hash is hashed too, so it cannot collide with one. The hash covers the UTF-16 code units, because
        // UTF-8 cannot tell unpaired surrogates apart.
        return fits && name.Length > 0 && !name.StartsWith(HashMark, StringComparison.Ordinal)
            ? name
            : HashMark + Convert.ToHexStringLower(SHA256.HashData(MemoryMarshal.AsBytes(name.AsSpan())));
    }
}
