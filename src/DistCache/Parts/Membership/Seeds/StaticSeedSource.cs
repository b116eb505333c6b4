using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>A fixed list of addresses.</summary>
internal sealed class StaticSeedSource(IEnumerable<PeerAddressRange> addresses) : ISeedSource
{
    public static readonly StaticSeedSource None = new([]);

    private readonly PeerAddressRange[] _addresses = [.. addresses];

    public string? Name => null;

    public ValueTask<SeedList> ResolveAsync(CancellationToken cancellationToken) =>
        new(new SeedList(_addresses, IsComplete: true) { Listed = _addresses });
}
