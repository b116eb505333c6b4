using DistCache.Guarding;

namespace DistCache.Transport;

/// <summary>
/// The stream into which gRPC writes requests. It hands them to the HTTP/2 client frame by frame, each with a flush. The flush brings the
/// client's write loop to the <see cref="WriteLoopGate"/>, from where the next frame continues the loop.
/// </summary>
/// <param name="stream">The HTTP/2 client's request stream.</param>
/// <param name="gate">The gate of that stream's connection.</param>
internal sealed class RequestStream(Stream stream, WriteLoopGate gate) : Stream
{
    /// <summary>The HTTP/2 client sends no longer frames, whatever the server allows.</summary>
    private const int FrameBytes = 16 << 10;

    public override bool CanRead => false;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        for (var start = 0; start < buffer.Length; start += FrameBytes)
        {
            // Only one write may be pending, because it may have to wait for the flow-control window.
            var write = stream.WriteAsync(buffer[start..Math.Min(buffer.Length, start + FrameBytes)], cancellationToken);
            BeginFlush();
            gate.Open();
            await write.ConfigureAwait(false);
        }
    }

    /// <summary>Sends a frame that has missed its own flush while it waited for the flow-control window.</summary>
    public override Task FlushAsync(CancellationToken cancellationToken)
    {
        BeginFlush();
        return Task.CompletedTask;
    }

    public override void Flush() => BeginFlush();

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    /// <summary>Nobody waits for a flush, because its end may take a turn of the thread pool. The reader sees a failure too.</summary>
    private void BeginFlush() => stream.FlushAsync(CancellationToken.None).IgnoreFailure();
}

/// <summary>The body of a gRPC request, written through a <see cref="RequestStream"/>.</summary>
internal sealed class RequestContent : HttpContent
{
    private readonly HttpContent _inner;
    private readonly WriteLoopGate _gate;

    public RequestContent(HttpContent inner, WriteLoopGate gate)
    {
        (_inner, _gate) = (inner, gate);
        Headers.ContentType = inner.Headers.ContentType;
    }

    protected override Task SerializeToStreamAsync(Stream stream, System.Net.TransportContext? context) =>
        SerializeToStreamAsync(stream, context, CancellationToken.None);

    protected override Task SerializeToStreamAsync(
        Stream stream,
        System.Net.TransportContext? context,
        CancellationToken cancellationToken
    ) => _inner.CopyToAsync(new RequestStream(stream, _gate), context, cancellationToken);

    protected override bool TryComputeLength(out long length)
    {
        length = -1;
        return false;
    }
}
