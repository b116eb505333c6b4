using DistCache.Entries;

namespace DistCache.Protocol;

/// <summary>
/// Tells a member which prefixes were cleared. With an empty list, the request only fetches the member's clock, which each reply carries.
/// </summary>
/// <param name="Clears">The clears.</param>
internal sealed record ClearRequest(IReadOnlyList<PrefixClear> Clears) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Confirms that the member has applied the clears, and no longer serves the entries that they removed.</summary>
internal sealed record ClearReply : PeerReply
{
    public static readonly ClearReply Instance = new();
}

/// <summary>Asks a member for the next page of the clears that it remembers, oldest first.</summary>
/// <param name="After">The number of the last clear that the sender has received; 0 for the first page.</param>
internal sealed record ClearedRequest(long After) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>A page of clears. An empty page marks the end.</summary>
/// <param name="Clears">The clears.</param>
/// <param name="Last">The number of the last clear in the page, for the next request.</param>
internal sealed record ClearedReply(IReadOnlyList<PrefixClear> Clears, long Last) : PeerReply;
