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

    /// <summary>
    /// Turns on the settings for production. The node refuses to start with an open port, an unusable folder or a setting that it would
    /// ignore. <c>Cluster.Encryption</c>, <c>Cluster.ReadinessCheck</c> and <c>Replication.MajorityLocks</c> are on unless they are set.
    /// Default: false.
    /// </summary>
    public bool Strict { get; set; }

    /// <summary>
    /// Whether the node warns once that a copy of the host's container without <c>AddDistCacheTenant</c> shares all keys. Default: true.
    /// </summary>
    public bool WarnOfSharedKeys { get; set; } = true;

    /// <summary>
    /// The one secret of the application: at least 32 random bytes in Base64 or hexadecimal, as <c>openssl rand -base64 32</c> prints them.
    /// It must be the same on all instances. <c>Cluster.SharedSecret</c> and <c>DataProtection.Secret</c> derive from it by default.
    /// </summary>
    public string? Secret { get; set; }

    /// <summary>
    /// The path of a file that contains <see cref="Secret"/>, such as a secret that Docker or Kubernetes mounts. The file is read at the
    /// start. Set only one of the two options.
    /// </summary>
    public string? SecretFile { get; set; }

    /// <summary>
    /// Further values of <see cref="Secret"/> that are accepted from peers and in cookies, but never used: the next secret before a
    /// rotation, and the previous secret during a rotation.
    /// </summary>
    public IList<string> AcceptedSecrets { get; } = [];

    /// <summary>
    /// Earlier values of <see cref="Secret"/> whose cookies are still read, but which peers can no longer use. A retired secret can still
    /// forge cookies, so do not list a secret that has leaked.
    /// </summary>
    public IList<string> RetiredSecrets { get; } = [];

    /// <summary>
    /// The step of the move from another <c>IDistributedCache</c>. <c>AddDistCacheBridge</c> needs it, and nothing else uses it.
    /// </summary>
    public BridgeStep? BridgeStep { get; set; }

    // The application has called AddDistCacheBridge.
    internal bool HasBridge { get; set; }

    // A feature compares the versions of removals, so even a local cache must keep its tombstones.
    internal bool NeedsTombstones => HasBridge;

    // The two switches that follow Strict unless they are set. PeerSecurity has the secrets and stages that apply.
    internal bool HasMajorityLocks => Replication.MajorityLocks ?? Strict;

    internal bool HasReadinessCheck => Cluster.ReadinessCheck ?? Strict;

    // The older option that had the same value as Secret, which is therefore ignored.
    internal string? SecretCopiedTo { get; set; }

    // Why SecretFile has not given the secret.
    internal SecretFileProblem? SecretFileProblem { get; set; }

    // Why Cluster.Listen is null, where the log must tell the causes apart.
    internal LocalCause? LocalCause { get; set; }

    // The node is strict, and runs neither in a test nor in the environment Development.
    internal bool IsDeployed { get; set; }

    // The application has a HybridCache, whose objects need a part of the memory budget.
    internal bool HasHybridCache { get; set; }

    // Cluster.Name and Cluster.Listen before the current call of AddDistCache, and what such calls have replaced. See ReplacedOptions.
    internal (string? Name, string? Listen) BeforeCall { get; set; }

    internal List<string> Replaced { get; } = [];

    // The paths of configuration sections that other packages of DistCache read, such as DistCache:Redis. They are no unknown keys.
    internal HashSet<string> SectionsOfPackages { get; } = new(StringComparer.OrdinalIgnoreCase);
}

// The message has the cause and the remedy, and no part of a secret. A missing file is usual on a developer's machine.
internal sealed record SecretFileProblem(string Message, bool IsMissing = false);

// Why a node has no Cluster.Listen.
internal enum LocalCause
{
    // The application has set the option to an empty value.
    Chosen,

    // A strict node outside of development and tests lacks the option, perhaps because a file is missing.
    NoListen,

    // A strict node in the environment Development has no secret for the configured cluster.
    NoSecret,

    // A strict node runs in a test of its web application.
    Test,
}
