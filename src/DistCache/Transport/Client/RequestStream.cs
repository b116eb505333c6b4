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

    protected override bool TryComputeLength(out long length)
    {
        length = -1;
        return false;
    }
}

/// <summary>
/// The buffer into which gRPC writes requests. The gRPC library writes a message and then flushes it. The HTTP/2 client runs these two
/// steps one after the other, each with two thread switches that add to a single caller's latency. This buffer collects messages until
/// <see cref="SendAsync"/>, which starts the write and the flush together.
/// </summary>
/// <param name="stream">The HTTP/2 client's request stream.</param>
/// <param name="socketWrites">Returns the number of writes to the underlying socket so far.</param>
internal sealed class RequestStream(Stream stream, Func<long> socketWrites) : MemoryStream
{
    /// <summary>
    /// The size of one HTTP/2 frame. The HTTP/2 client writes this much in a single step, so the flush may be started before the write has
    /// completed.
    /// </summary>
    private const int OneFrameBytes = 16 << 10;

    private readonly CopiedBytes _bytes = new(socketWrites);

    /// <summary>
    /// Writes and flushes the collected bytes. The HTTP/2 client copies the bytes only when the peer's flow-control window has room, which
    /// may be after the flush. The bytes have been sent if the socket was written to after they were copied. Otherwise a second flush is
    /// needed.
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
            // Await the write even if the flush fails. Otherwise the application could see an unobserved task exception.
            await write.ConfigureAwait(false);
        }

        if (!isOneFrame || socketWrites() == _bytes.WritesBeforeCopy)
        {
            await stream.FlushAsync().ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Memory that records the number of socket writes at the moment when its bytes are copied. The HTTP/2 client's single write loop both
    /// copies the bytes and writes to the socket.
    /// </summary>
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
