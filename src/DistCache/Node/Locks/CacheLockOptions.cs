namespace DistCache;

/// <summary>
/// Says how <see cref="DistCacheLockExtensions.TryAcquireLockAsync"/> takes a lock. By default the call does not wait, and the lock renews
/// itself until it is disposed. Immutable, so one instance can serve many calls.
/// </summary>
public sealed class CacheLockOptions
{
    internal static CacheLockOptions Default { get; } = new();

    /// <summary>
    /// How long the call waits for other holders; by default not at all. <see cref="Timeout.InfiniteTimeSpan"/> sets no limit. Waiters get
    /// the lock in the order of their calls.
    /// </summary>
    public TimeSpan WaitAtMost { get; init; }

    /// <summary>
    /// The time after which the cluster frees the lock unless the lease is renewed; 30 seconds by default. With <see cref="AutoRenew"/> it
    /// is 1 second to 1 hour, and only says how long the lock outlives a crash of this process. Without, it is 10 ms to 1 hour.
    /// </summary>
    public TimeSpan Lease { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Whether the lock renews its lease until it is disposed; true by default. If false, the lock ends with its <see cref="Lease"/> even
    /// if the holder is still working, unless the holder calls <see cref="CacheLock.ExtendAsync"/>.
    /// </summary>
    public bool AutoRenew { get; init; } = true;

    /// <summary>
    /// Whether a renewing lock under <see cref="ReplicationOptions.MajorityLocks"/> waits until a node that has just started has voters;
    /// true by default. That can take 30 seconds, after a fault 3 minutes, and does not count against <see cref="WaitAtMost"/>. Turn it off
    /// if the caller would rather get a <see cref="DistCacheUnavailableException"/> at once, such as a request that can do without the
    /// lock.
    /// </summary>
    public bool WaitForFirstVoters { get; init; } = true;
}
