using DistCache.Entries;

namespace DistCache.Protocol;

/// <summary>Tells a member which prefixes were cleared. Without any it only asks for the member's clock, which each reply carries.</summary>
/// <param name="Clears">The clears.</param>
internal sealed record ClearRequest(IReadOnlyList<PrefixClear> Clears) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The member has applied the clears: from now on it serves nothing that they removed.</summary>
internal sealed record ClearReply : PeerReply
{
    public static readonly ClearReply Instance = new();
}

/// <summary>Asks a member for the clears that it remembers, from the first one on.</summary>
/// <param name="After">The number of the last one that the sender has got; 0 for none.</param>
internal sealed record ClearedRequest(long After) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The next clears. None at the end.</summary>
/// <param name="Clears">The clears.</param>
/// <param name="Last">The number of the last of them, for the next request.</param>
internal sealed record ClearedReply(IReadOnlyList<PrefixClear> Clears, long Last) : PeerReply;
