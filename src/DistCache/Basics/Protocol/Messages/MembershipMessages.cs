namespace DistCache.Protocol;

/// <summary>
/// Checks that a member responds. The request and its reply also carry updates about members. The first update is the sender's own record,
/// so that the target learns of a sender that it does not know.
/// </summary>
internal sealed record ProbeRequest(NodeIdentity Target, IReadOnlyList<MemberRecord> Updates) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Control;

    public override bool SkipsBackOff => true;
}

/// <summary>
/// The reply to a probe or a gossip message. The first update is the sender's own record, which shows which node is at that address now.
/// </summary>
internal sealed record ProbeReply(IReadOnlyList<MemberRecord> Updates) : PeerReply;

/// <summary>Asks a helper to probe <paramref name="Target"/>, because the sender got no response from it.</summary>
internal sealed record IndirectProbeRequest(NodeIdentity Target, PeerAddress Address, IReadOnlyList<MemberRecord> Updates) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Control;

    public override bool SkipsBackOff => true;
}

/// <summary>The result of an indirect probe.</summary>
/// <param name="Reached">The target responded.</param>
/// <param name="Refused">The target's address refused the connection, or another node is there now.</param>
/// <param name="Updates">Updates about members, as in <see cref="ProbeReply"/>.</param>
internal sealed record IndirectProbeReply(bool Reached, bool Refused, IReadOnlyList<MemberRecord> Updates) : PeerReply;

/// <summary>Gossips updates about members. The reply is a <see cref="ProbeReply"/>.</summary>
internal sealed record GossipRequest(IReadOnlyList<MemberRecord> Updates) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Control;
}

/// <summary>
/// Exchanges the records of all members (push/pull), the sender's own first. Sent when a node joins, at regular intervals, and when two
/// nodes have different slot maps.
/// </summary>
/// <remarks>With an empty list, the sender only asks for the members, and does not join.</remarks>
internal sealed record ExchangeRequest(IReadOnlyList<MemberRecord> Members) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Control;

    public override bool SkipsBackOff => true;
}

internal sealed record ExchangeReply(IReadOnlyList<MemberRecord> Members) : PeerReply;

/// <summary>Tests whether a link carries messages of several packets. It does not make its sender a member.</summary>
/// <param name="PaddingBytes">The size of the padding in the request and in its reply.</param>
internal sealed record EchoRequest(int PaddingBytes) : PeerRequest
{
    /// <summary>Twelve ordinary packets, or two jumbo frames.</summary>
    public const int MaximumPaddingBytes = 16 << 10;

    /// <summary>The request must not queue behind a large echo. Only the sender's transport needs this flag.</summary>
    public bool IsBesideLarge { get; init; }

    public override PeerChannel Channel => IsBesideLarge ? PeerChannel.Data : PeerChannel.Control;

    public override bool SkipsBackOff => true;
}

/// <summary>The reply to an <see cref="EchoRequest"/>. Without padding it fits into one packet.</summary>
/// <param name="PaddingBytes">As in the request.</param>
/// <param name="IsMember">The sender of this reply is no newcomer.</param>
/// <param name="GoesFirst">The sender serves if the link fails: it is a member, or an earlier newcomer that is not held back.</param>
/// <param name="Others">The addresses of some other servers.</param>
internal sealed record EchoReply(int PaddingBytes, bool IsMember, bool GoesFirst, IReadOnlyList<PeerAddress> Others) : PeerReply
{
    public const int MaximumOthers = 3;
}
