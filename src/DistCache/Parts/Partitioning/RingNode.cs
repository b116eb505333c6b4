using DistCache.Protocol;

namespace DistCache.Partitioning;

/// <summary>A node on the hash ring.</summary>
/// <param name="Name">The node's name, which determines the positions of its points.</param>
/// <param name="Zone">The node's failure domain. All nodes without a zone are in the zone with the empty name.</param>
internal sealed record RingNode(NodeName Name, string Zone);
