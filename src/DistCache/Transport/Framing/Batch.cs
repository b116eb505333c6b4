using System.Buffers;
using DistCache.Protocol;
using Grpc.Core;

namespace DistCache.Transport;

/// <summary>
/// The bytes of one gRPC message: one message of ours, or several, one behind the other, for a peer that takes <see cref="PeerFeatures.Batches"/>. One that was
/// received stands in pooled memory, which requests and replies may refer to: it goes back to the pool when all who retained it have disposed it.
/// </summary>
/// <param name="bytes">The messages.</param>
/// <param name="rented">The pooled array that they stand in; none if they are only sent.</param>
internal sealed class Batch(ReadOnlyMemory<byte> bytes, byte[]? rented = null) : IDisposable
{
    public static readonly Marshaller<Batch> Marshaller = new(Write, Read);

    private int _references = 1;

    public ReadOnlyMemory<byte> Bytes { get; } = bytes;

    public void Retain() => Interlocked.Increment(ref _references);

    public void Dispose()
    {
        if (Interlocked.Decrement(ref _references) == 0 && rented is not null)
        {
            ValueBufferPool.Return(rented);
        }
    }

    private static void Write(Batch batch, SerializationContext context)
    {
        // With a length the package needs no buffer of its own.
        context.SetPayloadLength(batch.Bytes.Length);
        context.GetBufferWriter().Write(batch.Bytes.Span);
        context.Complete();
    }

    /// <summary>The package takes its memory back at the end of this.</summary>
    private static Batch Read(DeserializationContext context)
    {
        var length = context.PayloadLength;
        var rented = ValueBufferPool.Rent(length);
        context.PayloadAsReadOnlySequence().CopyTo(rented);
        return new Batch(rented.AsMemory(0, length), rented);
    }
}
