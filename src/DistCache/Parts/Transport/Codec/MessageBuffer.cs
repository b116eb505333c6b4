using System.Buffers;
using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>Collects encoded messages in one pooled array. Not thread-safe.</summary>
/// <param name="leavesOutValue">If true, a long value is not copied into the buffer, but sent from its own memory.</param>
internal sealed class MessageBuffer(bool leavesOutValue = false) : IBufferWriter<byte>
{
    private const int SmallestCapacity = 512;

    /// <summary>
    /// A larger array is returned to the pool after it was sent, so that a burst does not hold memory for the life of the connection.
    /// </summary>
    private const int LargestKeptCapacity = 1 << 20;

    private byte[] _bytes = [];

    public int Length { get; set; }

    /// <summary>The value that is sent from its own memory; empty if there is none.</summary>
    public ReadOnlyMemory<byte> LeftOut { get; set; }

    /// <summary>The offset in the buffer at which <c>LeftOut</c> belongs.</summary>
    public int ValueAt { get; set; }

    public Memory<byte> Written => _bytes.AsMemory(0, Length);

    /// <summary>Replaces a pooled array with a longer array that begins with the same <paramref name="filled"/> bytes.</summary>
    public static byte[] Grow(byte[] bytes, int filled, int capacity)
    {
        var longer = ValueBufferPool.Rent(capacity);
        bytes.AsSpan(0, filled).CopyTo(longer);
        ValueBufferPool.Return(bytes);
        return longer;
    }

    public Span<byte> GetSpan(int sizeHint = 0) => GetMemory(sizeHint).Span;

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        if (_bytes.Length - Length < Math.Max(sizeHint, 1))
        {
            _bytes = Grow(
                _bytes,
                Length,
                (int)Math.Clamp(_bytes.Length * 2L, Math.Max(checked(Length + sizeHint), SmallestCapacity), Array.MaxLength)
            );
        }

        return _bytes.AsMemory(Length);
    }

    public void Advance(int count) => Length += count;

    public bool LeavesOut(ReadOnlyMemory<byte> value) => leavesOutValue && value.Length > PeerLimits.SentChunkBytes && LeftOut.IsEmpty;

    /// <summary>Empties the buffer. Returns the array to the pool if it is large, or if <paramref name="forGood"/> is true.</summary>
    public void Clear(bool forGood = false)
    {
        Length = 0;
        if (forGood || _bytes.Length > LargestKeptCapacity)
        {
            ValueBufferPool.Return(_bytes);
            _bytes = [];
        }
    }
}
