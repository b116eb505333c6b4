using System.Buffers.Binary;

namespace DistCache.Web;

/// <summary>
/// A random number that names the latest <c>Clear</c> of a session, so that a request can tell that the session was cleared after its read.
/// It follows the last value, where <c>UseSession</c> ignores it. A session that was never cleared has no mark.
/// <code>
/// session in ASP.NET Core's format | "DCclear1" | number (8 bytes, little-endian, not 0)
/// </code>
/// </summary>
internal readonly record struct ClearMark(ulong Number)
{
    public static ClearMark None => default;

    private static ReadOnlySpan<byte> Magic => "DCclear1"u8;

#pragma warning disable RS0030 // The simulation has no requests.
    public static ClearMark New() => new((ulong)Random.Shared.NextInt64(1, long.MaxValue));
#pragma warning restore RS0030

    public static ClearMark Of(ReadOnlySpan<byte> stored) =>
        stored.Length >= sizeof(ulong) && stored[..^sizeof(ulong)].EndsWith(Magic)
            ? new(BinaryPrimitives.ReadUInt64LittleEndian(stored[^sizeof(ulong)..]))
            : None;

    public byte[] AppendTo(byte[] session)
    {
        if (this == None)
        {
            return session;
        }

        Span<byte> number = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(number, Number);
        return [.. session, .. Magic, .. number];
    }
}
