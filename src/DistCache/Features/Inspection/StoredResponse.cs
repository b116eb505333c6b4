namespace DistCache.Inspection;

/// <summary>
/// Finds the body in what ASP.NET Core's output cache stores. All numbers are in groups of seven bits:
/// <code>
/// revision 2 · time · time zone · status · number of headers · each header · length of the body · body
/// header: name · number of values · each value
/// text:   a number n. If n is odd it stands for a common text, otherwise n / 2 bytes follow
/// </code>
/// </summary>
internal static class StoredResponse
{
    private const int Revision = 2;

    /// <summary>A response in another format, or one that continues in further entries, is returned whole.</summary>
    public static ReadOnlyMemory<byte> BodyOf(ReadOnlyMemory<byte> response)
    {
        using var stream = new MemoryStream(response.ToArray());
        using var reader = new BinaryReader(stream);
        try
        {
            if (reader.Read7BitEncodedInt() != Revision)
            {
                return response;
            }

            _ = (reader.Read7BitEncodedInt64(), reader.Read7BitEncodedInt64(), reader.Read7BitEncodedInt());
            for (var headers = reader.Read7BitEncodedInt(); headers > 0; headers--)
            {
                SkipText(reader);
                for (var values = reader.Read7BitEncodedInt(); values > 0; values--)
                {
                    SkipText(reader);
                }
            }

            return reader.Read7BitEncodedInt() == stream.Length - stream.Position ? response[(int)stream.Position..] : response;
        }
        catch (Exception exception) when (exception is EndOfStreamException or FormatException)
        {
            return response;
        }
    }

    private static void SkipText(BinaryReader reader)
    {
        var (number, stream) = ((uint)reader.Read7BitEncodedInt(), reader.BaseStream);
        stream.Position = Math.Min(stream.Length, stream.Position + (number % 2 == 0 ? number / 2 : 0));
    }
}
