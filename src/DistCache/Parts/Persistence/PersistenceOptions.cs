namespace DistCache;

/// <summary>Whether the entries of this node survive a restart of the whole cluster.</summary>
public sealed class PersistenceOptions
{
    /// <summary>
    /// The folder in which this node keeps its entries, unencrypted. Each node needs a folder of its own, on a disk that outlives the
    /// process. <c>{node}</c> in the path stands for the node's name and <c>{port}</c> for its port, so several instances on one machine
    /// can share the setting. The files take up to about four times the memory of the entries. Set a folder on all nodes or on none. By
    /// default there is no folder, and the entries are lost when all nodes have stopped.
    /// </summary>
    public string? Folder { get; set; }

    /// <summary>
    /// What this node does with its saved files while members that they name have not started. The default is
    /// <see cref="OnMissingMembers.Wait"/>.
    /// </summary>
    public OnMissingMembers OnMissingMembers { get; set; } = OnMissingMembers.Wait;
}

/// <summary>What a node does with its saved files while members that they name have not started.</summary>
public enum OnMissingMembers
{
    /// <summary>
    /// The node loads its files when that cannot bring back a removed or overwritten entry. Until then it serves without them, and its
    /// health is Degraded.
    /// </summary>
    Wait,

    /// <summary>
    /// The node loads its files at once, however old they are. Entries that were removed or overwritten since may return. Use it for one
    /// start, to restore files or to start with fewer nodes.
    /// </summary>
    Load,
}
