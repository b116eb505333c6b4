using System.Net.Security;
using System.Net.Sockets;
using System.Runtime.CompilerServices;

namespace DistCache.Transport;

/// <summary>
/// The connection under a channel that this node dials. It takes all that is there in one call of the system: TLS and the HTTP/2 client above it read a
/// header, then what that announces, and before each ask, by a read of no bytes, whether there is anything.
/// </summary>
internal sealed class BufferedSocketStream(Socket socket) : NetworkStream(socket, ownsSocket: true)
{
    private readonly byte[] _bytes = new byte[64 << 10];
    private int _start;
    private int _end;
    private long _writes;
    private volatile bool _hasHeard;

    /// <summary>At least one byte came from the peer.</summary>
    public bool HasHeard => _hasHeard;

    /// <summary>How often it has been written to.</summary>
    public long Writes => Volatile.Read(ref _writes);

    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        _start < _end ? new ValueTask<int>(Take(buffer.Span)) : FillAsync(buffer, cancellationToken);

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        Interlocked.Increment(ref _writes);
        return base.WriteAsync(buffer, cancellationToken);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> FillAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        var read = await base.ReadAsync(_bytes, cancellationToken).ConfigureAwait(false);
        _hasHeard |= read > 0;
        (_start, _end) = (0, read);
        return Take(buffer.Span);
    }

    private int Take(Span<byte> destination)
    {
        var count = Math.Min(_end - _start, destination.Length);
        _bytes.AsSpan(_start, count).CopyTo(destination);
        _start += count;
        return count;
    }
}

/// <summary>
/// TLS over it. In TLS 1.3 the dialler believes that all is agreed before the listener has looked at its certificate. Whether that was taken shows in one
/// thing only, whatever exception the end of the connection comes as: a listener that takes it says something over TLS, and one that does not never does.
/// </summary>
internal sealed class DialledTlsStream(BufferedSocketStream connection) : SslStream(connection)
{
    private volatile bool _isAccepted;

    /// <summary>The listener has taken this node's certificate.</summary>
    public bool IsAccepted => _isAccepted;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        var read = await base.ReadAsync(buffer, cancellationToken).ConfigureAwait(false);
        _isAccepted |= read > 0;
        return read;
    }
}
