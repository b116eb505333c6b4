using DistCache.Protocol;
using Grpc.Core;

namespace DistCache.Transport;

/// <summary>The dialler's end of a stream that Grpc.Net.Client carries.</summary>
internal sealed class GrpcDialledStream(AsyncDuplexStreamingCall<Batch, Batch> call) : IBatchStream
{
    private static readonly WriteOptions Flushed = new();
    private static readonly WriteOptions Unflushed = new(WriteFlags.BufferHint);

    public async ValueTask<Batch?> ReadAsync(CancellationToken cancellationToken) =>
        await call.ResponseStream.MoveNext(cancellationToken).ConfigureAwait(false) ? call.ResponseStream.Current : null;

    public Task SendAsync(Batch batch, bool isFollowed = false)
    {
        call.RequestStream.WriteOptions = isFollowed ? Unflushed : Flushed;
        return call.RequestStream.WriteAsync(batch);
    }

    /// <summary>The channel's limit is set when the call is made, because the dialler has chosen its peer.</summary>
    public void Open(PeerChannel channel) { }
}
