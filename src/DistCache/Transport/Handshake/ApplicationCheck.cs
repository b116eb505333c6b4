namespace DistCache.Transport;

/// <summary>What another application's node is to this one.</summary>
internal enum Relation
{
    /// <summary>It belongs to the same application, or at least one of the two does not say, or they name their cluster.</summary>
    Member,

    /// <summary>Another application, and nothing shows that the two are not meant to share a cluster, as a web application and its worker do.</summary>
    Partner,

    /// <summary>Another application that looks for its cluster elsewhere. It has probably taken over the address of a former member.</summary>
    Unrelated,
}

/// <summary>
/// Keeps two applications apart that both leave the cluster's name at its default. Otherwise they become one cluster when the address of one's former
/// node is given to a node of the other.
/// </summary>
internal static class ApplicationCheck
{
    /// <param name="settings">This node's own settings.</param>
    /// <param name="peer">The peer's Hello, whose cluster has the same name.</param>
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

        // A node without seeds is found by others, who know what they look for.
        var seeds = settings.SeedHashes();
        return seeds.Count == 0 || peer.SeedHashes.Count == 0 || seeds.Intersect(peer.SeedHashes).Any()
            ? Relation.Partner
            : Relation.Unrelated;
    }
}
