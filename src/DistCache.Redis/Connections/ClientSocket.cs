using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using DistCache.Guarding;

namespace DistCache.Redis;

/// <summary>The socket of a client, with TLS if the port has a certificate, and its share of the <see cref="BufferBudget"/>.</summary>
internal sealed class ClientSocket(Socket socket, BufferBudget budget, PortLog log) : IDisposable
{
    /// <summary>Replaces the count of held bytes at the close. It stays negative whatever is added later.</summary>
    private const long Closed = long.MinValue / 2;

    /// <summary>The default of Redis.</summary>
    private const int KeepAliveSeconds = 300;

    private readonly CancellationTokenSource _closed = new();
    private long _heldBytes;

    /// <summary>Raised once, on the thread that closes the connection.</summary>
    public event Action? Closing;

    public Stream Stream { get; private set; } = new NetworkStream(socket);

    public IPAddress LocalAddress { get; } = AddressOf(socket.LocalEndPoint);

    public IPAddress RemoteAddress { get; } = AddressOf(socket.RemoteEndPoint);

    public IPEndPoint LocalEndPoint { get; } = new(AddressOf(socket.LocalEndPoint), (socket.LocalEndPoint as IPEndPoint)?.Port ?? 0);

    public IPEndPoint RemoteEndPoint { get; } = new(AddressOf(socket.RemoteEndPoint), (socket.RemoteEndPoint as IPEndPoint)?.Port ?? 0);

    /// <summary>Cancelled when this side closes the connection.</summary>
    public CancellationToken ClosedToken => _closed.Token;

    public long HeldBytes => Volatile.Read(ref _heldBytes);

    /// <summary>This side has closed the connection.</summary>
    public bool IsClosed => HeldBytes < 0;

    /// <summary>The client's close has reached the operating system, although no read may have returned it yet.</summary>
    public bool HasPeerClosed
    {
        get
        {
            try
            {
                // Ask twice, because a pending read may take the data that a poll has seen.
                return IsReadableWithoutData() && IsReadableWithoutData();
            }
            catch (Exception exception) when (IsDisconnection(exception))
            {
                return true;
            }
        }
    }

    public static bool IsDisconnection(Exception exception) =>
        exception is IOException or SocketException or ObjectDisposedException or OperationCanceledException;

    /// <summary>Keep-alive probes end the connection of a blocked client or a subscriber whose machine has vanished.</summary>
    public void Configure()
    {
        socket.NoDelay = true;
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, KeepAliveSeconds);
    }

    public async Task EncryptAsync(SslStreamCertificateContext certificate, TimeSpan timeout)
    {
        using var deadline = new TimeLimit(timeout);
        var encrypted = new SslStream(Stream);
        Stream = encrypted;
        await encrypted.AuthenticateAsServerAsync(new() { ServerCertificateContext = certificate }, deadline.Token).ConfigureAwait(false);
    }

    public void EndSending() => socket.Shutdown(SocketShutdown.Send);

    /// <summary>Counts memory before it is allocated.</summary>
    /// <exception cref="IOException">The connection is closed, possibly because of these bytes.</exception>
    public void Hold(long bytes)
    {
        if (!TryHold(bytes))
        {
            throw new IOException("The connection is closed.");
        }
    }

    public bool TryHold(long bytes)
    {
        if (Interlocked.Add(ref _heldBytes, bytes) >= 0)
        {
            budget.Add(bytes);
        }

        return !IsClosed;
    }

    public void Release(long bytes) => TryHold(-bytes);

    /// <summary>Closes a connection that has passed a limit. An error reply would not reach a client that does not read.</summary>
    public void Evict(string reason)
    {
        if (!IsClosed)
        {
            log.Evicted(RemoteAddress, reason);
            Close();
        }
    }

    /// <summary>Ends pending reads and writes. Any thread may call it.</summary>
    public void Close()
    {
        if (Interlocked.Exchange(ref _heldBytes, Closed) is >= 0 and var held)
        {
            Closing?.Invoke();
            _closed.CancelAsync().Forget();
            budget.Add(-held);
            try
            {
                socket.Shutdown(SocketShutdown.Both);
            }
            catch (SocketException)
            {
                // The client has reset the connection.
            }

            socket.Dispose();
        }
    }

    public void Dispose()
    {
        Close();
        Stream.Dispose();
    }

    private bool IsReadableWithoutData() => socket.Poll(0, SelectMode.SelectRead) && socket.Available == 0;

    private static IPAddress AddressOf(EndPoint? endPoint) =>
        ((IPEndPoint)endPoint!).Address is var address && address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address;
}
