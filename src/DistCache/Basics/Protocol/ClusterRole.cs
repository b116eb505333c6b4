namespace DistCache;

/// <summary>Whether a member of the cluster holds entries.</summary>
public enum ClusterRole
{
    /// <summary>The member owns a share of the entries.</summary>
    Server,

    /// <summary>
    /// The member uses the entries of the servers and keeps only near copies. Its start and its stop move no entry. While it reaches no
    /// server, its reads and writes fail.
    /// </summary>
    Client,
}
