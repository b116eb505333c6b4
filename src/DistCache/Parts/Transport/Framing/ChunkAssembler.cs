using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// Reassembles long messages from their chunks. The total length that a peer may announce is limited per channel. Memory is allocated as
/// the bytes arrive, so an announced length alone costs nothing. Not thread-safe.
/// </summary>
internal sealed class ChunkAssembler
{
    /// <summary>The sender's limit of bytes in flight, plus one message of the maximum length, which is sent alone.</summary>
    private const long MaximumBytes = (long)TransportLimits.BytesInFlight + TransportLimits.MaximumMessageBytes;

    /// <summary>
    /// The buffer grows to this many times the received bytes. A message of 64 MiB in chunks of 1 MiB is then copied once, at 8 MiB.
    /// </summary>
    private const int Growth = 8;

    /// <summary>The minimum that a message counts towards the limit, because tracking a tiny message costs more than its bytes.</summary>
    private const int SmallestCharge = 4 << 10;

    private readonly Dictionary<uint, (int WholeBytes, int Filled, byte[] Bytes)> _assemblies = [];
    private long _chargedBytes;

    /// <summary>Adds a chunk. Returns the message once it is complete, otherwise null.</summary>
    public Batch? Add(uint id, Chunk chunk)
    {
        var (wholeBytes, filled, bytes) = Remove(id) ?? (chunk.WholeBytes, 0, []);
        var charged = _chargedBytes + Math.Max(wholeBytes, SmallestCharge);
        if (charged > MaximumBytes)
        {
            throw ProtocolViolationException.OverLimit(
                $"Chunked messages of {charged} bytes at once, where at most {MaximumBytes} are allowed."
            );
        }

        var end = filled + chunk.Part.Length;
        if (chunk.WholeBytes != wholeBytes || chunk.Offset != filled || chunk.Part.IsEmpty || end > wholeBytes)
        {
            throw ProtocolViolationException.Malformed(
                $"A chunk of {chunk.Part.Length} bytes at {chunk.Offset} of {chunk.WholeBytes}, "
                    + $"where one at {filled} of {wholeBytes} is expected."
            );
        }

        bytes = end <= bytes.Length ? bytes : MessageBuffer.Grow(bytes, filled, Math.Min(wholeBytes, Growth * end));
        chunk.Part.Span.CopyTo(bytes.AsSpan(filled));
        if (end == wholeBytes)
        {
            return new Batch(bytes.AsMemory(0, end), bytes);
        }

        (_assemblies[id], _chargedBytes) = ((wholeBytes, end, bytes), charged);
        return null;
    }

    public void Abandon(uint id) => ValueBufferPool.Return(Remove(id)?.Bytes ?? []);

    private (int WholeBytes, int Filled, byte[] Bytes)? Remove(uint id)
    {
        var isThere = _assemblies.Remove(id, out var assembly);
        _chargedBytes -= isThere ? Math.Max(assembly.WholeBytes, SmallestCharge) : 0;
        return isThere ? assembly : null;
    }
}
