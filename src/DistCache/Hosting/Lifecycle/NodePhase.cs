namespace DistCache.Hosting;

/// <summary>
/// What a service provider does with its node. <see cref="NodeLife"/> describes the transitions. The state of the node itself is its
/// <see cref="Engine.EngineState"/>: the engine of a private cache, for example, may have stopped or may never have started.
/// </summary>
internal enum NodePhase
{
    /// <summary>The node has not joined yet. The start of the host or the first use of the cache starts it.</summary>
    Starting,

    /// <summary>
    /// Other processes have all ports of <see cref="ClusterOptions.Listen"/>. The application runs, and the node tries again every second.
    /// </summary>
    PortTaken,

    Joined,

    /// <summary>The node is handing over its entries, or has left.</summary>
    Leaving,

    /// <summary>
    /// The host has started without the node, because the application uses another cache. A use of this cache still starts the node.
    /// </summary>
    Unused,

    /// <summary>Another service provider, built from the same registrations, runs the node. The cache of this provider is local.</summary>
    Private,
}
