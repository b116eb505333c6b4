using System.Buffers;

namespace DistCache.Serialization;

/// <summary>
/// JSON, followed by the hash of the <see cref="TypeShape"/> for which it was written. The stamp is white space, so the value is still
/// valid JSON. Releases 0.2 to 0.5 stop reading after the first JSON value, so they ignore the rest too.
/// <code>
/// JSON │ stamp (32): two bits a byte, lowest first, as space, tab, LF or CR │ optionally 0x00, which no JSON contains, and the rest
/// </code>
/// </summary>
/// <param name="Json">The JSON without the stamp.</param>
/// <param name="Hash">The hash of the writer's shape; 0 if that is unknown.</param>
/// <param name="Rest">The objects of other shapes in a HybridCache entry, or the <see cref="ValueNotes"/> of a pending value.</param>
internal readonly record struct StampedJson(ReadOnlyMemory<byte> Json, ulong Hash, ReadOnlyMemory<byte> Rest)
{
    private const int StampBytes = 32;
    private const byte Separator = 0;

    private static ReadOnlySpan<byte> Digits => " \t\n\r"u8;

    /// <summary>Reads JSON with or without a stamp.</summary>
    public static StampedJson Read(ReadOnlyMemory<byte> bytes)
    {
        var end = bytes.Span.IndexOf(Separator);
        var first = end < 0 ? bytes : bytes[..end];
        if (first.Length <= StampBytes || first.Span[^StampBytes..].ContainsAnyExcept(Digits))
        {
            return new StampedJson(bytes, Hash: 0, Rest: default);
        }

        var stamp = first.Span[^StampBytes..];
        var hash = 0UL;
        for (var i = 0; i < StampBytes; i++)
        {
            hash |= (ulong)Digits.IndexOf(stamp[i]) << (2 * i);
        }

        return new StampedJson(first[..^StampBytes], hash, end < 0 ? default : bytes[(end + 1)..]);
    }

    /// <summary>Appends the stamp to the JSON in the writer.</summary>
    public static void WriteStamp(ulong hash, IBufferWriter<byte> writer)
    {
        var stamp = writer.GetSpan(StampBytes);
        for (var i = 0; i < StampBytes; i++)
        {
            stamp[i] = Digits[(int)((hash >> (2 * i)) & 3)];
        }

        writer.Advance(StampBytes);
    }

    public ReadOnlyMemory<byte> ToBytes()
    {
        var writer = new ArrayBufferWriter<byte>(Json.Length + StampBytes + 1 + Rest.Length);
        writer.Write(Json.Span);
        WriteStamp(Hash, writer);
        if (!Rest.IsEmpty)
        {
            writer.Write([Separator]);
            writer.Write(Rest.Span);
        }

        return writer.WrittenMemory;
    }
}
