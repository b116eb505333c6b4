using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// Puts long messages together again from their chunks: the one place where that is done. What a peer announces is bounded for the channel as a
/// whole, and memory is taken as it is filled: announcing costs nothing. Used by one reader.
/// </summary>
internal sealed class ChunkAssembler
{
    /// <summary>All that a sender may have in flight, and one that goes alone.</summary>
    private const long MaximumBytes = (long)TransportLimits.BytesInFlight + TransportLimits.MaximumMessageBytes;

    /// <summary>Room for so many times what has come: 64 MiB in chunks of 1 MiB are copied once, at 8 MiB.</summary>
    private const int Growth = 8;

    /// <summary>What the least ones count for: they cost more than their bytes.</summary>
    private const int SmallestCharge = 4 << 10;

    private readonly Dictionary<uint, (int WholeBytes, int Filled, byte[] Bytes)> _assemblies = [];
    private long _chargedBytes;

    /// <summary>Takes a chunk; gives the message when it is whole.</summary>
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
                $"A chunk of {chunk.Part.Length} bytes at {chunk.Offset} of {chunk.WholeBytes}, where one at {filled} of {wholeBytes} is expected."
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
