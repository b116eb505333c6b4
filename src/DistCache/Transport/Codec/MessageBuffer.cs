using System.Buffers;
using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>Bytes of messages that gather, in one piece of pooled memory. Not thread-safe.</summary>
/// <param name="leavesOutValue">A long value is not copied: it is sent from where it is.</param>
internal sealed class MessageBuffer(bool leavesOutValue = false) : IBufferWriter<byte>
{
    private const int SmallestCapacity = 512;

    /// <summary>A larger array is given back after it was sent: a burst does not stay for the life of a connection.</summary>
    private const int LargestKeptCapacity = 1 << 20;

    private byte[] _bytes = [];

    public int Length { get; set; }

    /// <summary>The value that is sent from where it is; empty if there is none.</summary>
    public ReadOnlyMemory<byte> LeftOut { get; set; }

    /// <summary>Where that belongs.</summary>
    public int ValueAt { get; set; }

    public Memory<byte> Written => _bytes.AsMemory(0, Length);

    /// <summary>Changes a pooled array for a longer one that begins with the same <paramref name="filled"/> bytes.</summary>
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

    /// <summary>Begins again; gives memory back if it is much, or all of it if <paramref name="forGood"/>.</summary>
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
