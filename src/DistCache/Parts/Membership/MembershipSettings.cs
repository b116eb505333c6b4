using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>What a node tells others about itself, and its timing.</summary>
internal sealed record MembershipSettings(
    NodeName Name,
    PeerAddress Address,
    string Zone,
    int ReplicaCount,
    ClusterProfile Profile,
    TimeSpan JoinTimeout
)
{
    /// <inheritdoc cref="MemberRecord.IsClient"/>
    public bool IsClient { get; init; }

    /// <inheritdoc cref="MemberRecord.Rules"/>
    public ServerRules Rules { get; init; } = ServerRules.Default;

    /// <summary>The options set no node name, so the node is named after its address.</summary>
    public bool IsNamedByAddress { get; init; }

    /// <summary>A readiness check ends the <see cref="NewcomerTrial"/> of a node that starts alone. Otherwise the join ends it.</summary>
    public bool AwaitsAdmission { get; init; }

    /// <summary>Set if <see cref="Address"/> is preliminary, because the node listens on all interfaces.</summary>
    public OwnAddress? OwnAddress { get; init; }
}
