using System.Globalization;

namespace DistCache.Protocol;

/// <summary>One host with consecutive ports, written <c>host:first-last</c>. A single address is a range of one port.</summary>
/// <param name="Host">As in <see cref="PeerAddress"/>.</param>
/// <param name="FirstPort">The lowest port; 0 only in a range of one.</param>
/// <param name="Count">The number of ports, 1 to <see cref="MaximumCount"/>.</param>
internal readonly record struct PeerAddressRange(string Host, int FirstPort, int Count)
{
    /// <summary>Limited because each port of a seed is dialled, and each port to listen on may be tried every second.</summary>
    public const int MaximumCount = 100;

    public IEnumerable<PeerAddress> Addresses
    {
        get
        {
            var (host, first) = (Host, FirstPort);
            return Enumerable.Range(0, Count).Select(i => new PeerAddress(host, first + i));
        }
    }

    public static implicit operator PeerAddressRange(PeerAddress address) => new(address.Host, address.Port, 1);

    /// <summary>Parses <c>host:port</c> or <c>host:first-last</c>, with an IPv6 address in brackets.</summary>
    public static bool TryParse(string? text, out PeerAddressRange range)
    {
        range = default;
        var dash = text is null ? -1 : text.IndexOf('-', text.LastIndexOf(':') + 1);
        if (!PeerAddress.TryParse(dash < 0 ? text : text![..dash], out var first))
        {
            return false;
        }

        var last = first.Port;
        if (
            dash >= 0
            && (first.Port == 0 || !int.TryParse(text.AsSpan(dash + 1), NumberStyles.None, CultureInfo.InvariantCulture, out last))
        )
        {
            return false;
        }

        range = new PeerAddressRange(first.Host, first.Port, last - first.Port + 1);
        return last <= 65_535 && range.Count is >= 1 and <= MaximumCount;
    }

    public static PeerAddressRange Parse(string text) =>
        TryParse(text, out var range)
            ? range
            : throw new FormatException($"\"{text}\" is neither host:port nor host:first-last, with an IPv6 address in brackets.");

    public override string ToString()
    {
        var first = new PeerAddress(Host, FirstPort).ToString();
        return Count == 1 ? first : string.Create(CultureInfo.InvariantCulture, $"{first}-{FirstPort + Count - 1}");
    }
}
