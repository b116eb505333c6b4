namespace DistCache;

/// <summary>Lets this node hold more than fits into its memory, by moving the least recently used values to a local SSD.</summary>
public sealed class DiskTierOptions
{
    /// <summary>
    /// The folder for the values, which are not encrypted. Each node needs a folder of its own: <c>{node}</c> in the path stands for the
    /// node's name and <c>{port}</c> for its port. The tier is empty after a restart. By default there is no folder, and no disk tier.
    /// </summary>
    public string? Folder { get; set; }

    /// <summary>
    /// The most bytes that the files in <see cref="Folder"/> take, from 8 MiB to 16 TiB. It is required with a folder. Keys stay in memory,
    /// so each value on disk also takes about 70 bytes plus its key from the memory budget.
    /// </summary>
    public long? SizeLimit { get; set; }
}
