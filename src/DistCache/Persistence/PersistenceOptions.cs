namespace DistCache;

/// <summary>Whether the entries of this node survive a restart of the whole cluster.</summary>
public sealed class PersistenceOptions
{
    /// <summary>
    /// The folder in which this node keeps its entries. Each node needs a folder of its own, on a disk that outlives the process. The files
    /// take up to about four times the memory of the entries. Set a folder on all nodes or on none. By default there is no folder, and the
    /// entries are lost when all nodes have stopped. A local cache writes no files.
    /// </summary>
    public string? Folder { get; set; }
}
