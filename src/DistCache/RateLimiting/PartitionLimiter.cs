using System.Threading.RateLimiting;

namespace DistCache.RateLimiting;

/// <summary>The <see cref="RateLimiter"/> of one partition. All limiters of a partition on this node share its state.</summary>
/// <param name="table">The node's partitions.</param>
/// <param name="limit">The limit.</param>
/// <param name="id">The partition.</param>
/// <param name="isTransient">
/// The limiter belongs to a <see cref="PartitionedRateLimiter{TResource}"/>, which keeps one limiter per partition on the heap until that
/// limiter has been idle for 10 s. A transient limiter always claims to be idle, so it is dropped at the next check, within 100 ms. A call
/// may race with that drop, so a transient limiter keeps working after it is disposed.
/// </param>
internal sealed class PartitionLimiter(PartitionTable table, DistCacheRateLimit limit, PartitionId id, bool isTransient) : RateLimiter
{
    private long _usedAt = table.Time.GetTimestamp();
    private volatile bool _isDisposed;

    /// <summary>The time since the last call. The bucket need not be full, because disposing a limiter loses nothing.</summary>
    public override TimeSpan? IdleDuration => isTransient ? TimeSpan.MaxValue : table.Time.GetElapsedTime(Volatile.Read(ref _usedAt));

    public override RateLimiterStatistics GetStatistics()
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        return table.Get(id, limit).GetStatistics();
    }

    protected override RateLimitLease AttemptAcquireCore(int permitCount) => Use(permitCount).Attempt(permitCount);

    protected override ValueTask<RateLimitLease> AcquireAsyncCore(int permitCount, CancellationToken cancellationToken) =>
        Use(permitCount).AcquireAsync(permitCount, cancellationToken);

    protected override void Dispose(bool disposing)
    {
        _isDisposed = !isTransient;
        base.Dispose(disposing);
    }

    private Partition Use(int permitCount)
    {
        limit.CheckCount(permitCount);
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        Volatile.Write(ref _usedAt, table.Time.GetTimestamp());
        return table.Get(id, limit);
    }
}
