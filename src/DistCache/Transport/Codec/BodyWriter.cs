using System.Diagnostics.CodeAnalysis;
using MessagePack;

namespace DistCache.Transport;

internal delegate void WriteElement<in T>(ref BodyWriter writer, T element);

/// <summary>Writes the body of one message, and counts its fields: MessagePack, of which docs/wire-protocol.md uses nil, booleans, integers, str, bin and arrays.</summary>
internal ref struct BodyWriter
{
    private readonly MessageBuffer _buffer;
    private readonly int _start;
    private MessagePackWriter _writer;
    private int _elements;

    public BodyWriter(MessageBuffer buffer, MessageKind kind, uint id, ulong clock)
    {
        (_buffer, _start) = (buffer, buffer.Length);
        _writer = new MessagePackWriter(buffer);
        _writer.WriteArrayHeader(0);
        Write((uint)kind).Write(id).Write(clock);
    }

    /// <summary>The next <paramref name="count"/> elements are one.</summary>
    [UnscopedRef]
    public ref BodyWriter Array(int count)
    {
        Next().WriteArrayHeader(count);
        _elements -= count;
        return ref this;
    }

    [UnscopedRef]
    public ref BodyWriter List<T>(IReadOnlyList<T> list, WriteElement<T> write)
    {
        Array(list.Count);
        for (var i = 0; i < list.Count; i++)
        {
            write(ref this, list[i]);
        }

        return ref this;
    }

    [UnscopedRef]
    public ref BodyWriter OrNil(long? value) => ref value is { } number ? ref Write(number) : ref Write((string?)null);

    [UnscopedRef]
    public ref BodyWriter Write(bool value)
    {
        Next().Write(value);
        return ref this;
    }

    [UnscopedRef]
    public ref BodyWriter Write(ulong value)
    {
        Next().Write(value);
        return ref this;
    }

    /// <summary>No number of ours is negative: it takes the unsigned forms.</summary>
    [UnscopedRef]
    public ref BodyWriter Write(long value) => ref Write(checked((ulong)value));

    [UnscopedRef]
    public ref BodyWriter Write(string? value)
    {
        Next().Write(value);
        return ref this;
    }

    [UnscopedRef]
    public ref BodyWriter Write(ReadOnlySpan<byte> bytes)
    {
        Next().Write(bytes);
        return ref this;
    }

    /// <summary>A value, which the buffer may leave where it is.</summary>
    [UnscopedRef]
    public ref BodyWriter Value(ReadOnlyMemory<byte> value)
    {
        if (!_buffer.LeavesOut(value))
        {
            return ref Write(value.Span);
        }

        // The package's own header would take room for the value.
        Next()
            .WriteRaw(
                (byte[])
                    [
                        MessagePackCode.Bin32,
                        (byte)(value.Length >> 24),
                        (byte)(value.Length >> 16),
                        (byte)(value.Length >> 8),
                        (byte)value.Length,
                    ]
            );
        _writer.Flush();
        (_buffer.LeftOut, _buffer.ValueAt) = (value, _buffer.Length);
        return ref this;
    }

    /// <summary>Gives the complete message. Its first byte gets the number of its elements.</summary>
    public ReadOnlyMemory<byte> End()
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(_elements, MessagePackRange.MaxFixArrayCount);
        _writer.Flush();
        _buffer.Written.Span[_start] |= (byte)_elements;
        return _buffer.Written[_start..];
    }

    [UnscopedRef]
    private ref MessagePackWriter Next()
    {
        _elements++;
        return ref _writer;
    }
}
