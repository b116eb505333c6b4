namespace DistCache.Transport;

/// <summary>How a peer's application relates to this node's application.</summary>
internal enum Relation
{
    /// <summary>
    /// Both nodes belong to the same application, or one of them sends no application name, or the cluster has an explicit name.
    /// </summary>
    Member,

    /// <summary>Another application that may be meant to share the cluster, as a web application and its worker do.</summary>
    Partner,

    /// <summary>Another application, with no seed in common. Its node has probably taken over the address of a former member.</summary>
    Unrelated,
}

/// <summary>
/// Keeps two applications apart that both use the default cluster name. Otherwise they would merge into one cluster when a node of one
/// application gets the address of a former node of the other.
/// </summary>
internal static class ApplicationCheck
{
    /// <param name="settings">This node's own settings.</param>
    /// <param name="peer">The peer's Hello, which has the same cluster name.</param>
    public static Relation Compare(TransportSettings settings, Hello peer)
    {
        if (
            settings.IsClusterNamed
            || settings.Application.Length == 0
            || peer.Application.Length == 0
            || settings.Application == peer.Application
        )
        {
            return Relation.Member;
        }

        // A node without seeds cannot be judged by them: it relies on being found by nodes that have it as a seed.
        var seeds = settings.SeedHashes();
        return seeds.Count == 0 || peer.SeedHashes.Count == 0 || seeds.Intersect(peer.SeedHashes).Any()
            ? Relation.Partner
            : Relation.Unrelated;
    }
}
