using System.Net.Sockets;
using DistCache.Redis;
using DistCache.Server.Settings;

namespace DistCache.Server.Hosting;

/// <summary>Tries the ports before the server joins, so that a failed startup moves no entries in the cluster.</summary>
internal static class PortCheck
{
    public static IEnumerable<string?> FindProblems(IReadOnlyList<ListenAddress> addresses) =>
        [
            .. addresses.Select(FindProblem),
            .. from address in addresses
            where address.FirstPort > 0 && address.FirstPort == address.LastPort
            group address.Port.Flag by address.ToString() into flags
            where flags.Count() > 1
            select $"{string.Join(" and ", flags)} have the same address, {flags.Key}. Give each its own port.",
        ];

    private static string? FindProblem(ListenAddress address)
    {
        var resolved = address.Resolve();
        SocketException? failure = null;
        for (var port = address.FirstPort; port <= address.LastPort; port++)
        {
            try
            {
                Array.ForEach(ListeningSockets.Open(resolved, port), static socket => socket.Dispose());
                return null;
            }
            catch (SocketException exception)
            {
                failure = exception;
            }
        }

        var problem = failure!.SocketErrorCode switch
        {
            SocketError.AddressAlreadyInUse => "is in use. Stop the program that has the port, or choose another port",
            SocketError.AddressNotAvailable => "is not on this machine. Choose one of its addresses, or 0.0.0.0 for all,",
            _ => $"cannot be opened: {CommandException.ReasonOf(failure)}. Choose another address",
        };
        var remedy = failure.SocketErrorCode is SocketError.AddressAlreadyInUse or SocketError.AccessDenied ? RemedyOnWindows(address) : "";
        return $"The {address.Port.Name} {address} {problem} with {address.Port.Flag} ({address.Port.Key}).{remedy}";
    }

    /// <summary>Also given on Linux, because WSL can share the ports of Windows.</summary>
    private static string RemedyOnWindows(ListenAddress address) =>
        address.Port == Port.Http && $"{address.FirstPort}" == Defaults.HttpPort
            ? $" On Windows, the Delivery Optimization service has port {Defaults.HttpPort}. Set {Keys.VariableOf(Keys.HttpListen)}="
                + "127.0.0.1:7681, which \"distcache status\" also reads."
            : "";
}
