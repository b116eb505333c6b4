namespace DistCache;

/// <summary>
/// The number of copies that must be stored before a write is acknowledged. It is never more than the number of reachable members.
/// </summary>
public enum WriteAck
{
    /// <summary>More than half of <see cref="ReplicationOptions.ReplicaCount"/> + 1.</summary>
    Majority,

    /// <summary>One copy, the primary's.</summary>
    Primary,

    /// <summary>All <see cref="ReplicationOptions.ReplicaCount"/> + 1 copies.</summary>
    All,
}
