namespace DistCache.RateLimiting;

/// <summary>
/// Keeps the used part of the shares of partitions that this node has forgotten, so that a flood of other keys does not refill a share.
/// Each limit has a count-min sketch with conservative update (Cormode and Muthukrishnan 2005; Estan and Varghese 2002). A partition has
/// three cells, each with a time until which a share is not full, and the earliest of these times counts. So a collision can make a share
/// seem emptier, but never fuller. A sketch is created for its first share that is not full. Thread-safe.
/// </summary>
internal sealed class ForgottenShares(TimeProvider time)
{
    /// <summary>8 MiB. With 100,000 empty shares, one other partition in 65 seems empty too.</summary>
    private const int Cells = 1 << 20;

    private const int CellsPerPartition = 3;

    /// <summary>Applications can create limits at run time. The limits beyond this number share one more sketch.</summary>
    public const int MaximumSketches = 7;

    private readonly Lock _lock = new();
    private readonly Dictionary<PartitionId, Sketch> _sketches = [];
    private Sketch? _common;
    private long _wallClock;
    private long _now;

    /// <summary>Records that the partition's share needs this many ticks to become full.</summary>
    public void Keep(PartitionId id, DistCacheRateLimit limit, long refillTicks)
    {
        lock (_lock)
        {
            var fullAt = AdvanceLocked() + refillTicks;
            var sketch = FindLocked(limit)
                ?? (_sketches.Count < MaximumSketches ? _sketches[IdOf(limit)] = new Sketch() : _common = new Sketch());
            sketch.AllFullAt = Math.Max(sketch.AllFullAt, fullAt);
            for (var i = 0; i < CellsPerPartition; i++)
            {
                ref var cell = ref sketch.FullAt[CellOf(id, i)];
                cell = Math.Max(cell, fullAt);
            }
        }
    }

    /// <summary>The most ticks that the partition's share can need to become full.</summary>
    public long RefillTicksOf(PartitionId id, DistCacheRateLimit limit)
    {
        lock (_lock)
        {
            if (FindLocked(limit) is not { } sketch)
            {
                return 0;
            }

            var fullAt = long.MaxValue;
            for (var i = 0; i < CellsPerPartition; i++)
            {
                fullAt = Math.Min(fullAt, sketch.FullAt[CellOf(id, i)]);
            }

            return Math.Max(0, fullAt - AdvanceLocked());
        }
    }

    /// <summary>Frees the sketches whose shares are all full.</summary>
    public void Trim()
    {
        lock (_lock)
        {
            var now = AdvanceLocked();
            _common = _common?.AllFullAt > now ? _common : null;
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

    /// <summary><see cref="HashCode"/> has a random seed in each process, so a client cannot choose keys that hit certain cells.</summary>
    private static int CellOf(PartitionId id, int number) =>
        HashCode.Combine((ulong)id.Hash, (ulong)(id.Hash >> 64), id.Rate, id.Burst, number) & (Cells - 1);

    /// <summary>While the common sketch exists, no limit gets a sketch of its own, since its shares may be in the common one.</summary>
    private Sketch? FindLocked(DistCacheRateLimit limit) => _sketches.GetValueOrDefault(IdOf(limit)) ?? _common;

    /// <summary>Follows the wall clock, but not backwards: a clock that is set back must not make the shares emptier.</summary>
    private long AdvanceLocked()
    {
        var wallClock = time.GetUtcNow().UtcTicks;
        (_now, _wallClock) = (_now + Math.Max(0, wallClock - _wallClock), wallClock);
        return _now;
    }

    private sealed class Sketch
    {
        public long[] FullAt { get; } = new long[Cells];

        public long AllFullAt { get; set; }
    }
}
