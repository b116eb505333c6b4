using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace DistCache.Transport;

/// <summary>
/// A connection to our port, among its features. Until its dialler has proved who it is, it may send
/// <see cref="TransportLimits.HandshakeMessageBytes"/> in all, TLS and HTTP/2 included, and stay for <see cref="TransportLimits.HandshakeTimeout"/>.
/// </summary>
internal sealed class UnauthenticatedConnection : IDisposable
{
    /// <summary>From the end of its time, when it is told, to the end of the connection, and from that to the end of patience.</summary>
    private static readonly TimeSpan CloseGracePeriod = TimeSpan.FromSeconds(1);

    private const string Closed = "The connection was closed before its handshake was complete.";

    private static readonly string TooMany =
        $"Closed to make room: more than {TransportLimits.UnauthenticatedConnections} connections have not completed the handshake.";

    private readonly ConnectionContext _connection;
    private readonly UnauthenticatedConnectionLimit _limit;
    private readonly CancellationTokenSource _patience = new();
    private readonly ITimer _timer;
    private volatile bool _isAccepted;
    private int _streams;
    private int _rings;

    public UnauthenticatedConnection(ConnectionContext connection, UnauthenticatedConnectionLimit limit, TimeProvider time)
    {
        _connection = connection;
        Address = AddressOf(connection);
        _limit = limit;
        Place = new LinkedListNode<UnauthenticatedConnection>(this);
        Input = new CountedInput(this, connection.Transport.Input);
        connection.Transport = new CountedTransport(Input, connection.Transport.Output);
        _timer = time.CreateTimer(
            static state => ((UnauthenticatedConnection)state!).OnTimer(),
            this,
            TransportLimits.HandshakeTimeout,
            CloseGracePeriod
        );
        limit.Add(this);
    }

    /// <summary>What it sends.</summary>
    public PipeReader Input { get; }

    /// <summary>The address under which the limit counts it.</summary>
    public IPAddress Address { get; }

    /// <summary>Its place in the list of <see cref="UnauthenticatedConnectionLimit"/>.</summary>
    public LinkedListNode<UnauthenticatedConnection> Place { get; }

    /// <summary>Cancelled when the time for the handshake is up, unless the connection was accepted.</summary>
    public CancellationToken Patience => _patience.Token;

    /// <summary>A request came over it.</summary>
    public bool HasRequested { get; set; }

    /// <summary>It ended without a byte, as the TCP probe of a load balancer does.</summary>
    public bool IsProbe { get; set; }

    /// <summary>Why it was turned away before it could ask for anything.</summary>
    public string? Flaw { get; set; }

    public bool IsAccepted => _isAccepted;

    /// <summary>It is being closed to make room. Set under the lock of <see cref="UnauthenticatedConnectionLimit"/>, so that it is counted there once.</summary>
    public bool IsEvicted { get; set; }

    /// <summary>A connection carries one channel.</summary>
    public bool TryOpenStream() => Interlocked.Exchange(ref _streams, 1) == 0;

    /// <summary>
    /// Lifts the limits for a dialler that has authenticated itself. Called before the dialler is told, since it then sends requests at once.
    /// </summary>
    /// <exception cref="ProtocolViolationException">It is being closed to make room, or is closed already.</exception>
    public void Accept()
    {
        if (!_limit.TryAccept(this))
        {
            throw ProtocolViolationException.OverLimit(IsEvicted ? TooMany : Closed);
        }

        _isAccepted = true;
        _timer.Dispose();
    }

    public void Abort(string flaw)
    {
        Flaw ??= flaw;
        _connection.Abort(new ConnectionAbortedException(flaw));
    }

    public void Evict() => Abort(TooMany);

    public void Dispose()
    {
        _timer.Dispose();
        _limit.Forget(this);
    }

    /// <summary>For IPv6 the network, since a client with one address there has 2⁶⁴.</summary>
    private static IPAddress AddressOf(ConnectionContext connection)
    {
        if (connection.RemoteEndPoint is not IPEndPoint { Address: var address })
        {
            return IPAddress.None;
        }

        if (address.AddressFamily != AddressFamily.InterNetworkV6 || address.IsIPv4MappedToIPv6)
        {
            return address.MapToIPv4();
        }

        var bytes = address.GetAddressBytes();
        bytes.AsSpan(bytes.Length / 2).Clear();
        return new IPAddress(bytes);
    }

    /// <summary>
    /// First the handshake ends the stream, so that the dialler hears why; a second later the connection goes with GOAWAY, and another later
    /// without.
    /// </summary>
    private void OnTimer()
    {
        if (_isAccepted)
        {
            return;
        }

        switch (HasRequested ? ++_rings : int.MaxValue)
        {
            case 1:
                _patience.Cancel();
                break;
            case 2:
                _connection.Features.Get<IConnectionLifetimeNotificationFeature>()?.RequestClose();
                break;
            default:
                // In this order: the code that waits for the end logs the reason.
                Abort($"No channel within {TransportLimits.HandshakeTimeout.TotalSeconds} s.");
                _patience.Cancel();
                break;
        }
    }

    private sealed record CountedTransport(PipeReader Input, PipeWriter Output) : IDuplexPipe;

    /// <summary>Counts what comes in while the connection is not known; then it only hands on.</summary>
    private sealed class CountedInput(UnauthenticatedConnection connection, PipeReader input) : PipeReader
    {
        private ReadOnlySequence<byte> _unread;
        private long _consumedBytes;

        public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default) =>
            connection._isAccepted ? input.ReadAsync(cancellationToken) : CountedReadAsync(cancellationToken);

        public override bool TryRead(out ReadResult result)
        {
            var isRead = input.TryRead(out result);
            if (isRead && !connection._isAccepted)
            {
                Count(result);
            }

            return isRead;
        }

        public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

        public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
        {
            if (!connection._isAccepted)
            {
                _consumedBytes += _unread.Slice(_unread.Start, consumed).Length;
            }

            _unread = default;
            input.AdvanceTo(consumed, examined);
        }

        public override void CancelPendingRead() => input.CancelPendingRead();

        public override void Complete(Exception? exception = null) => input.Complete(exception);

        private async ValueTask<ReadResult> CountedReadAsync(CancellationToken cancellationToken)
        {
            var result = await input.ReadAsync(cancellationToken).ConfigureAwait(false);
            Count(result);
            return result;
        }

        private void Count(ReadResult result)
        {
            _unread = result.Buffer;
            if (_consumedBytes + _unread.Length > TransportLimits.HandshakeMessageBytes)
            {
                connection.Abort($"More than {TransportLimits.HandshakeMessageBytes} bytes before a handshake was complete.");
            }
        }
    }
}
