using System.Buffers.Binary;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// The optional expiration after the header, in 48-bit milliseconds, which reach to the year 10,889. A later absolute expiration, which
/// no <see cref="DateTimeOffset"/> can express, has 16 more bits. Times before 1970 are stored as 1970.
/// </summary>
internal static class StoredExpiration
{
    public const int AbsoluteBytes = 6;
    public const int FarBytes = 2;
    public const int WindowBytes = 12;

    private const long Maximum = (1L << 48) - 1;

    public static bool HasAbsolute(in Expiration expiration) => expiration.AbsoluteAt != Expiration.Never;

    public static bool IsFar(in Expiration expiration) => expiration.AbsoluteAt is > Maximum and < Expiration.Never;

    public static int BytesOf(in Expiration expiration) =>
        (HasAbsolute(expiration) ? AbsoluteBytes : 0) + (IsFar(expiration) ? FarBytes : 0) + (expiration.Window > 0 ? WindowBytes : 0);

    public static void Write(Span<byte> chunk, in EntryInfo info)
    {
        var rest = chunk[EntryHeader.Bytes..];
        if (IsFar(info.Expiration))
        {
            BinaryPrimitives.WriteInt64LittleEndian(rest, info.Expiration.AbsoluteAt);
            rest = rest[sizeof(long)..];
        }
        else if (HasAbsolute(info.Expiration))
        {
            Write48(rest, info.Expiration.AbsoluteAt);
            rest = rest[AbsoluteBytes..];
        }

        if (info.Expiration.Window > 0)
        {
            Write48(rest, info.Expiration.Window);
            Write48(rest[6..], info.LastAccess);
        }
    }

    public static Expiration Read(ReadOnlySpan<byte> chunk, EntryLayout shape, out long lastAccess)
    {
        var rest = chunk[EntryHeader.Bytes..];
        var absolute = Expiration.Never;
        if (shape.IsFar)
        {
            absolute = BinaryPrimitives.ReadInt64LittleEndian(rest);
            rest = rest[sizeof(long)..];
        }
        else if (shape.HasAbsolute)
        {
            absolute = Read48(rest);
            rest = rest[AbsoluteBytes..];
        }

        lastAccess = shape.HasWindow ? Read48(rest[6..]) : 0;
        return new Expiration(absolute, shape.HasWindow ? Read48(rest) : 0);
    }

    /// <summary>Moves the last use forward, never back. Only for entries with a sliding expiration.</summary>
    public static void Renew(Span<byte> chunk, in EntryHeader header, long lastAccess)
    {
        var place = chunk[(header.Shape.KeyOffset - 6)..];
        if (lastAccess > Read48(place))
        {
            Write48(place, lastAccess);
        }
    }

    private static void Write48(Span<byte> destination, long milliseconds)
    {
        var clamped = Math.Clamp(milliseconds, 0, Maximum);
        BinaryPrimitives.WriteUInt32LittleEndian(destination, (uint)clamped);
        BinaryPrimitives.WriteUInt16LittleEndian(destination[4..], (ushort)(clamped >> 32));
    }

    private static long Read48(ReadOnlySpan<byte> source) =>
        BinaryPrimitives.ReadUInt32LittleEndian(source) | ((long)BinaryPrimitives.ReadUInt16LittleEndian(source[4..]) << 32);
}
