namespace DistCache.RateLimiting;

/// <summary>
/// Keeps the used part of the shares of partitions that this node has forgotten, so that a flood of other keys does not refill a share.
/// Each limit has a <see cref="ShareSketch"/>, in which a share can seem emptier than it is, but never fuller. A sketch is created for its
/// first share that is not full. Thread-safe.
/// </summary>
internal sealed class ForgottenShares(TimeProvider time)
{
    /// <summary>Applications can create limits at run time. The limits beyond this number share one more sketch.</summary>
    public const int MaximumSketches = 7;

    private readonly Lock _lock = new();
    private readonly Dictionary<PartitionId, ShareSketch> _sketches = [];
    private ShareSketch? _common;
    private long _wallClock;
    private long _now;

    /// <summary>Records that the partition's share needs this many ticks to become full.</summary>
    public void Keep(PartitionId id, DistCacheRateLimit limit, long refillTicks)
    {
        lock (_lock)
        {
            var now = AdvanceLocked();
            var sketch = FindLocked(limit)
                ?? (_sketches.Count < MaximumSketches ? _sketches[IdOf(limit)] = new ShareSketch() : _common = new ShareSketch());
            sketch.Keep(HashOf(id), now + refillTicks, now);
        }
    }

    /// <summary>The most ticks that the partition's share can need to become full.</summary>
    public long RefillTicksOf(PartitionId id, DistCacheRateLimit limit)
    {
        lock (_lock)
        {
            return FindLocked(limit) is { } sketch ? Math.Max(0, sketch.FullAtOf(HashOf(id)) - AdvanceLocked()) : 0;
        }
    }

    /// <summary>Frees the sketches whose shares are all full.</summary>
    public void Trim()
    {
        lock (_lock)
        {
            var now = AdvanceLocked();
            if (_common?.AllFullAt <= now)
            {
                _common = null;
            }

            foreach (var (limit, sketch) in _sketches)
            {
                if (sketch.AllFullAt <= now)
                {
                    _sketches.Remove(limit);
                }
            }
        }
    }

    private static PartitionId IdOf(DistCacheRateLimit limit) => new(limit.NameHash, limit.Rate, limit.Burst);

    /// <summary><see cref="HashCode"/> has a random seed in each process, so a client cannot choose keys that hit certain rows.</summary>
    private static int HashOf(PartitionId id) => HashCode.Combine((ulong)id.Hash, (ulong)(id.Hash >> 64), id.Rate, id.Burst);

    /// <summary>While the common sketch exists, no limit gets a sketch of its own, since its shares may be in the common one.</summary>
    private ShareSketch? FindLocked(DistCacheRateLimit limit) => _sketches.GetValueOrDefault(IdOf(limit)) ?? _common;

    /// <summary>Follows the wall clock, but not backwards: a clock that is set back must not make the shares emptier.</summary>
    private long AdvanceLocked()
    {
        var wallClock = time.GetUtcNow().UtcTicks;
        _now += Math.Max(0, wallClock - _wallClock);
        _wallClock = wallClock;
        return _now;
    }
}
