using DistCache.Routing;

namespace DistCache;

/// <summary>How many copies of an entry exist, and how many of them a read or a write waits for.</summary>
public sealed class ReplicationOptions
{
    // The margin between this lifetime and DepartedMembers.TooLong (75 s) must be longer than it takes to declare a member dead in a
    // cluster of 256.
    internal static readonly TimeSpan SmallestTombstoneLifetime = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The number of copies of an entry besides the primary's, 0 to 7; the default is 1. With <see cref="WriteAck.All"/>, an acknowledged
    /// write survives the crash of this many nodes at once. Each copy costs memory on another node and one message for each write. If
    /// nodes are configured differently, the largest value applies to the whole cluster.
    /// </summary>
    public int ReplicaCount { get; set; } = 1;

    /// <summary>How many copies must exist before a write is acknowledged. The default is <see cref="WriteAck.Majority"/>.</summary>
    public WriteAck WriteAck { get; set; } = WriteAck.Majority;

    /// <summary>Which nodes may answer a read. The default is <see cref="ReadFrom.Primary"/>.</summary>
    public ReadFrom ReadFrom { get; set; } = ReadFrom.Primary;

    /// <summary>
    /// Whether this node answers reads from its own replicas while the primary confirms, by a lease, that they have every acknowledged
    /// write. The default is <see langword="true"/>. It applies with <see cref="ReadFrom.Primary"/>, while the writes of all members wait
    /// for all owners, as they do by default.
    /// </summary>
    public bool ReplicaReads { get; set; } = true;

    /// <summary>What a read returns when no owner of its key answers. The default is <see cref="OnReadFailure.Throw"/>.</summary>
    public OnReadFailure OnReadFailure { get; set; } = OnReadFailure.Throw;

    /// <summary>
    /// What happens when a set or refresh fails because the cluster did not acknowledge it. The default is
    /// <see cref="OnWriteFailure.Throw"/>. A failed removal always throws.
    /// </summary>
    public OnWriteFailure OnWriteFailure { get; set; } = OnWriteFailure.Throw;

    /// <summary>
    /// The time limit of a read or a write, 10 ms to 1 minute; the default is 1 s. While the cluster is overloaded, a read or a plain write
    /// is tried again, for up to five times this limit and at most 5 s in total.
    /// </summary>
    public TimeSpan Timeout { get; set; } = TimeSpan.FromSeconds(1);

    // The limits that derive from Timeout.
    internal Timeouts Timeouts => new(Timeout);

    /// <summary>
    /// How long a deleted key is remembered (tombstone), 10 minutes to 7 days; the default is 1 hour. If nodes are configured differently,
    /// the shortest value applies to the whole cluster. After a partition of 7/8 of this time or longer, the side with fewer members drops
    /// all its entries, including writes that it acknowledged meanwhile, so that deleted entries do not come back. A longer time costs
    /// memory for tombstones, at most a tenth of the budget.
    /// </summary>
    public TimeSpan TombstoneLifetime { get; set; } = TimeSpan.FromHours(1);

    /// <summary>
    /// Writes fail while fewer members than this are reachable, this node included, so that the smaller side of a partition stops
    /// writing. 1 to 256; the default is 1, which never stops writes.
    /// </summary>
    public int MinimumMembers { get; set; } = 1;

    /// <summary>
    /// Whether renewing locks and cluster singletons need a majority of the servers as they last were, so that a partition never gives two
    /// holders. Plain reads and writes do not depend on that majority. Default: the value of <c>Strict</c>.
    /// </summary>
    public bool? MajorityLocks { get; set; }
}

/// <summary>Which nodes may answer a read.</summary>
public enum ReadFrom
{
    /// <summary>The primary, or a node with its lease. A read sees every write that was acknowledged before it started.</summary>
    Primary,

    /// <summary>
    /// This node if it owns the key, otherwise the primary. This saves network calls, but may return an older value for a moment.
    /// </summary>
    Nearest,

    /// <summary>More than half of the owners. The highest version among their answers wins.</summary>
    Majority,
}

/// <summary>What a read returns when no owner of its key answers in time.</summary>
public enum OnReadFailure
{
    /// <summary>A miss: the application reads from its own source, as with any cache.</summary>
    Miss,

    /// <summary>A <see cref="DistCacheUnavailableException"/>.</summary>
    Throw,
}

/// <summary>What happens when the cluster does not acknowledge a set or refresh in time.</summary>
public enum OnWriteFailure
{
    /// <summary>A <see cref="DistCacheUnavailableException"/>.</summary>
    Throw,

    /// <summary>
    /// Nothing: the failure is logged and counted, and the application continues. The cache may keep the earlier value. This suits values
    /// that the application can load again, and not sessions, which lose what they stored.
    /// </summary>
    Ignore,
}
