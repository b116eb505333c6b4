using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// A message that is sent in chunks. Only the fields around its value are encoded in advance. The value stays in the caller's memory and is
/// copied chunk by chunk under the writer's lock, so that the caller may reuse that memory as soon as it has abandoned the message.
/// </summary>
internal sealed class LongMessage(uint id, MessageBuffer body, PeerReply? reply)
{
    public uint Id { get; } = id;

    public int Length { get; } = body.Length + body.LeftOut.Length;

    public int Sent { get; private set; }

    /// <summary>Returns the next chunk, which lies entirely before, inside or after the value.</summary>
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
