namespace DistCache.Protocol;

/// <summary>Asks an arbiter for its promise not to suspend the sender for a short time.</summary>
internal sealed record OwnerLeaseRequest : PeerRequest
{
    public static readonly OwnerLeaseRequest Instance = new();

    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Asks an arbiter for its promise that an owner has no lease from it, and gets none for a while.</summary>
/// <param name="Owner">The owner that does not answer the sender.</param>
/// <param name="IsRenewal">Extends a running suspension, even if the owner answers again.</param>
internal sealed record SuspendRequest(NodeIdentity Owner, bool IsRenewal) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Grants or refuses a lease or a suspension.</summary>
/// <param name="Milliseconds">How long the promise lasts, measured from when the request was sent; 0 for a refusal.</param>
internal sealed record ArbiterReply(int Milliseconds) : PeerReply
{
    public static readonly ArbiterReply Refused = new(0);
}
