using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Transport;

/// <summary>Listens on the peer port for Kestrel, and gives it each connection as an <see cref="AcceptedConnection"/>.</summary>
internal sealed class PortListener(Socket socket) : IConnectionListener
{
    /// <summary>Kestrel's default.</summary>
    private const int Backlog = 512;

    // Without the second option each read takes two system calls, one of which only waits. The cost is a buffer for each idle connection.
    private readonly SocketConnectionContextFactory _kestrel = new(
        new SocketConnectionFactoryOptions { UnsafePreferInlineScheduling = true, WaitForDataBeforeAllocatingBuffer = false },
        NullLogger.Instance
    );

    public EndPoint EndPoint { get; } = socket.LocalEndPoint!;

    /// <returns>Null once the listener is closed.</returns>
    public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            Socket? accepted = null;
            try
            {
                accepted = await socket.AcceptAsync(cancellationToken).ConfigureAwait(false);
                accepted.NoDelay = true;
                var connection = new AcceptedConnection(accepted, _kestrel);
                accepted = null;
                return connection;
            }
            catch (Exception exception)
                when (exception is ObjectDisposedException or SocketException { SocketErrorCode: SocketError.OperationAborted })
            {
                return null;
            }
            catch (SocketException error) when (error.SocketErrorCode != SocketError.TooManyOpenSockets)
            {
                // The client has reset the connection while it waited in the backlog.
            }
            finally
            {
                accepted?.Dispose();
            }
        }
    }

    public ValueTask UnbindAsync(CancellationToken cancellationToken = default)
    {
        socket.Dispose();
        return default;
    }

    public ValueTask DisposeAsync()
    {
        socket.Dispose();
        _kestrel.Dispose();
        return default;
    }

    /// <summary>Opens the port.</summary>
    internal sealed class Factory : IConnectionListenerFactory
    {
        public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
        {
            Socket? bound = null;
            try
            {
                bound = SocketTransportOptions.CreateDefaultBoundListenSocket(endpoint);
                bound.Listen(Backlog);
                return new(new PortListener(bound));
            }
            catch (SocketException error) when (error.SocketErrorCode == SocketError.AddressAlreadyInUse)
            {
                bound?.Dispose();
                throw new AddressInUseException(error.Message, error);
            }
        }
    }
}
