namespace DistCache;

/// <summary>
/// How far a node uses one way of securing connections. Nodes of neighbouring stages work together, so a running cluster moves by one stage
/// with each rolling restart.
/// </summary>
public enum SecurityStage
{
    /// <summary>The node neither uses nor accepts this way.</summary>
    Off,

    /// <summary>The node's port accepts this way, but the node does not use it on the connections that it opens.</summary>
    Accepted,

    /// <summary>The node uses this way on the connections that it opens, but its port still accepts connections without it.</summary>
    Sent,

    /// <summary>The node uses this way, and its port refuses unsecured connections.</summary>
    Required,
}
