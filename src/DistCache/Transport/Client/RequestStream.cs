using System.Buffers;
using System.Runtime.InteropServices;

namespace DistCache.Transport;

/// <summary>The body of a gRPC request, written through another stream.</summary>
internal sealed class RequestContent : HttpContent
{
    private readonly HttpContent _inner;
    private readonly Func<Stream, Stream> _wrap;

    public RequestContent(HttpContent inner, Func<Stream, Stream> wrap)
    {
        (_inner, _wrap) = (inner, wrap);
        Headers.ContentType = inner.Headers.ContentType;
    }

    protected override Task SerializeToStreamAsync(Stream stream, System.Net.TransportContext? context) =>
        _inner.CopyToAsync(_wrap(stream), context);

    protected override Task SerializeToStreamAsync(
        Stream stream,
        System.Net.TransportContext? context,
        CancellationToken cancellationToken
    ) => _inner.CopyToAsync(_wrap(stream), context, cancellationToken);

    protected override bool TryComputeLength(out long length) => (length = -1) >= 0;
}

/// <summary>
/// Where gRPC writes requests. The package writes a message and then flushes it: for the HTTP/2 client two things, one after the other, each with two
/// changes of thread, which a lone caller waits for. Here messages gather until <see cref="SendAsync"/>, which asks for both at once.
/// </summary>
/// <param name="stream">The HTTP/2 client's.</param>
/// <param name="socketWrites">How often the connection below has been written to.</param>
internal sealed class RequestStream(Stream stream, Func<long> socketWrites) : MemoryStream
{
    /// <summary>One frame of HTTP/2: such a write is one step of the connection below, and its flush may be asked for before it is done.</summary>
    private const int OneFrameBytes = 16 << 10;

    private readonly CopiedBytes _bytes = new(socketWrites);

    /// <summary>
    /// The client copies bytes when the peer has room for them, which may be after the flush that was asked for with them. So they are on their way when the
    /// connection was written to after they were copied, and need another flush if not.
    /// </summary>
    public async Task SendAsync()
    {
        var bytes = GetBuffer().AsMemory(0, (int)Length);
        var isOneFrame = bytes.Length <= OneFrameBytes;
        SetLength(0);
        var write = stream.WriteAsync(isOneFrame ? _bytes.Over(bytes) : bytes);
        try
        {
            await (isOneFrame ? stream.FlushAsync() : Task.CompletedTask).ConfigureAwait(false);
        }
        finally
        {
            // Also if the flush fails: the application would hear of a failure that no code has observed.
            await write.ConfigureAwait(false);
        }

        if (!isOneFrame || socketWrites() == _bytes.WritesBeforeCopy)
        {
            await stream.FlushAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Notes when they are copied: the client's one loop does that, and writes to the connection.</summary>
    private sealed class CopiedBytes(Func<long> socketWrites) : MemoryManager<byte>
    {
        private ReadOnlyMemory<byte> _bytes;
        private long _writesBeforeCopy;

        public long WritesBeforeCopy => Volatile.Read(ref _writesBeforeCopy);

        public ReadOnlyMemory<byte> Over(ReadOnlyMemory<byte> bytes)
        {
            _bytes = bytes;
            return CreateMemory(bytes.Length);
        }

        public override Span<byte> GetSpan()
        {
            Volatile.Write(ref _writesBeforeCopy, socketWrites());
            return MemoryMarshal.AsMemory(_bytes).Span;
        }

        public override MemoryHandle Pin(int elementIndex = 0) =>
            throw new NotSupportedException("These bytes are copied, not sent from where they are.");

        public override void Unpin() { }

        protected override void Dispose(bool disposing) { }
    }
}
