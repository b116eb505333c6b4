using System.Net;
using System.Net.NetworkInformation;
using DistCache.Protocol;

namespace DistCache.Hosting;

/// <summary>Tells the addresses of this machine from others. A container with its own network counts as a machine.</summary>
internal static class ThisMachine
{
    /// <summary>
    /// Read once, because the majority rule asks several times a second while a voter is missing. An address that the machine gets later
    /// counts as another machine's, which is the cautious answer.
    /// </summary>
    private static readonly Lazy<HashSet<IPAddress>> Interfaces = new(ReadInterfaces, LazyThreadSafetyMode.PublicationOnly);

    /// <summary>A host name other than <c>localhost</c> does not count, because it may lead to another machine at any time.</summary>
    public static bool Has(PeerAddress address) =>
        AdvertisedAddress.IsLoopback(address) || (IPAddress.TryParse(address.Host, out var ip) && Interfaces.Value.Contains(ip));

    private static HashSet<IPAddress> ReadInterfaces()
    {
        try
        {
            return
            [
                .. NetworkInterface
                    .GetAllNetworkInterfaces()
                    .SelectMany(static network => network.GetIPProperties().UnicastAddresses)
                    .Select(static unicast => unicast.Address),
            ];
        }
        catch (NetworkInformationException)
        {
            // Some sandboxes hide the interfaces.
            return [];
        }
    }
}
