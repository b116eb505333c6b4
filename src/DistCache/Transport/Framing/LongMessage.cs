using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// A message that goes in chunks. Only what stands around its value is encoded: the value stays where it is and is copied chunk by chunk,
/// under the lock of the writer, so that a caller that abandons the message may use the value's memory for something else.
/// </summary>
internal sealed class LongMessage(uint id, MessageBuffer body, PeerReply? reply)
{
    public uint Id { get; } = id;

    public int Length { get; } = body.Length + body.LeftOut.Length;

    public int Sent { get; private set; }

    /// <summary>The next bytes, from before the value, from the value, or from behind it.</summary>
    public Chunk Take(int maximumBytes)
    {
        var rest =
            Sent < body.ValueAt ? body.Written[Sent..body.ValueAt]
            : Sent < body.ValueAt + body.LeftOut.Length ? body.LeftOut[(Sent - body.ValueAt)..]
            : body.Written[(Sent - body.LeftOut.Length)..];
        var chunk = new Chunk(Length, Sent, rest[..Math.Min(rest.Length, maximumBytes)]);
        Sent += chunk.Part.Length;
        return chunk;
    }

    public void Release()
    {
        body.Clear(forGood: true);
        reply?.Release();
    }
}
