using System.Net;
using System.Net.Sockets;

namespace DistCache.Redis;

/// <summary>Opens one port on one or several addresses. The server's HTTP port uses this file too.</summary>
internal static class ListeningSockets
{
    /// <summary>A port that the system has chosen for the first address can be taken on the second.</summary>
    private const int AttemptsForAnyPort = 20;

    /// <summary>Clients resolve <c>localhost</c> to either loopback address, so it stands for both. Null for any other host.</summary>
    public static IPAddress[]? FindLoopbacks(string host) =>
        host.Equals("localhost", StringComparison.OrdinalIgnoreCase) ? [IPAddress.Loopback, IPAddress.IPv6Loopback] : null;

    /// <summary>Listens on the same port of all addresses that this machine has. Port 0 lets the system choose.</summary>
    /// <exception cref="SocketException">The port is taken on one of the addresses, or the machine has none of them.</exception>
    public static Socket[] Open(IPAddress[] addresses, int port)
    {
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                return OpenAll(addresses, port);
            }
            catch (SocketException exception) when (port == 0 && attempt < AttemptsForAnyPort && !IsAbsent(exception))
            {
                // The system chooses another port.
            }
        }
    }

    private static Socket[] OpenAll(IPAddress[] addresses, int port)
    {
        List<Socket> opened = [];
        foreach (var address in addresses)
        {
            try
            {
                opened.Add(OpenOne(new IPEndPoint(address, port)));
                port = ((IPEndPoint)opened[0].LocalEndPoint!).Port;
            }
            catch (SocketException exception) when (IsAbsent(exception) && (opened.Count > 0 || !address.Equals(addresses[^1])))
            {
                // A machine without IPv6 is served by the other address.
            }
            catch
            {
                opened.ForEach(static socket => socket.Dispose());
                throw;
            }
        }

        return [.. opened];
    }

    private static Socket OpenOne(IPEndPoint endPoint)
    {
        var socket = new Socket(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            if (endPoint.Address.Equals(IPAddress.IPv6Any))
            {
                socket.DualMode = true;
            }

            socket.Bind(endPoint);
            socket.Listen();
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private static bool IsAbsent(SocketException exception) =>
        exception.SocketErrorCode
            is SocketError.AddressNotAvailable
                or SocketError.AddressFamilyNotSupported
                or SocketError.ProtocolNotSupported;
}
