namespace DistCache;

/// <summary>The options of a DistCache node. They are validated when the host starts, or at the first use if there is no host.</summary>
public sealed class DistCacheOptions
{
    /// <summary>Which cluster this node belongs to, and how the nodes find each other.</summary>
    public ClusterOptions Cluster { get; } = new();

    /// <summary>How much memory the entries of this node may use.</summary>
    public MemoryOptions Memory { get; } = new();

    /// <summary>Whether values move to a local disk instead of being evicted from memory.</summary>
    public DiskTierOptions DiskTier { get; } = new();

    /// <summary>The number of copies of each entry, and what reads and writes wait for.</summary>
    public ReplicationOptions Replication { get; internal init; } = new();

    /// <summary>Whether the entries survive a restart of the whole cluster.</summary>
    public PersistenceOptions Persistence { get; } = new();

    /// <summary>The near cache, in which this node keeps near copies of other nodes' entries.</summary>
    public NearOptions Near { get; } = new();

    /// <summary>The options of the <c>HybridCache</c> that <c>AddDistCacheHybridCache</c> adds.</summary>
    public HybridOptions Hybrid { get; } = new();

    /// <summary>The secrets from which <c>AddDistCacheDataProtection</c> derives the keys that protect cookies and tokens.</summary>
    public DistCacheDataProtectionOptions DataProtection { get; } = new();

    // The application has a HybridCache, whose objects need a part of the memory budget.
    internal bool HasHybridCache { get; set; }

    // Cluster.Name and Cluster.Listen before the current call of AddDistCache, and what such calls have replaced. See ReplacedOptions.
    internal (string? Name, string? Listen) BeforeCall { get; set; }

    internal List<string> Replaced { get; } = [];

    // The paths of configuration sections that other packages of DistCache read, such as DistCache:Redis. They are no unknown keys.
    internal HashSet<string> SectionsOfPackages { get; } = new(StringComparer.OrdinalIgnoreCase);
}
