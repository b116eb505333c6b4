using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// W-TinyLFU (Einziger, Friedman and Manes, "TinyLFU", ACM ToS 2017; adaptive window as in Einziger, Eytan, Friedman and Manes, "Adaptive
/// Software Cache Management", Middleware 2018).
/// New entries start in a window. When the window exceeds its share, its oldest entry competes with the oldest entry on probation, and the
/// less frequently used of the two is evicted. An entry that is used on probation moves to the segment of reused entries, which takes
/// up to four fifths of the space outside the window.
/// Each size class is a separate cache of this kind. Each shard has one sketch, and the whole store has one window share.
/// </summary>
internal sealed class TinyLfuPolicy(RecencyLists lists, FrequencySketch sketch, KeyIndex index, HillClimber climber) : EvictionPolicy(lists)
{
    private const double ReusedShare = 0.8;

    /// <summary>Hits and misses are reported in batches, because all shards share the climber.</summary>
    private const int ReportInterval = 64;

    private readonly ReuseMeter[] _reuse = new ReuseMeter[lists.ClassCount];
    private long _uses;
    private int _hits;
    private int _misses;

    public override int PageCount => sketch.PageCount;

    public override void Added(uint handle, int sizeClass, ulong keyHash)
    {
        sketch.Increment(keyHash);
        _reuse[sizeClass].Wait(Lists.Count(sizeClass, Segment.Probation), ++_uses);
        Lists.AddNewest(handle, sizeClass, Segment.Window);
        LimitWindow(sizeClass);

        _misses++;
        Report();
    }

    public override void Used(uint handle, int sizeClass)
    {
        sketch.Increment(index.HashOf(handle));
        _hits++;
        Report();
        _reuse[sizeClass].Wait(Lists.Count(sizeClass, Segment.Probation), ++_uses);
        if (Lists.SegmentOf(handle) == Segment.Probation)
        {
            _reuse[sizeClass].Hit();
        }

        if (Lists.SegmentOf(handle) == Segment.Window)
        {
            Lists.MoveToNewest(handle, sizeClass, Segment.Window);
            return;
        }

        Lists.MoveToNewest(handle, sizeClass, Segment.Reused);
        LimitReused(sizeClass);
    }

    public override void Count(uint handle)
    {
        sketch.Increment(index.HashOf(handle));
        _uses++;
    }

    public override byte FrequencyOf(uint handle) => (byte)sketch.Estimate(index.HashOf(handle));

    public override void Restore(uint handle, ulong keyHash, Recency recency)
    {
        // The earlier run used LRU, which has all values in the window.
        if (recency is { Frequency: 0, Segment: 0 })
        {
            return;
        }

        for (var count = sketch.Estimate(keyHash); count < recency.Frequency; count++)
        {
            sketch.Increment(keyHash);
        }

        // A protected entry stays in its own list.
        if (Lists.SegmentOf(handle) <= Segment.Reused)
        {
            Lists.MoveToNewest(handle, Lists.SizeClassOf(handle), (Segment)Math.Min(recency.Segment, (byte)Segment.Reused));
        }
    }

    public override void Shrink(int sizeClass)
    {
        LimitWindow(sizeClass);
        LimitReused(sizeClass);
    }

    public override uint ChooseVictim(int sizeClass)
    {
        var victim = OldestOfMain(sizeClass);
        var candidate = Lists.Oldest(sizeClass, Segment.Window);
        if (victim == 0 || candidate == 0)
        {
            return victim | candidate;
        }

        if (Lists.Count(sizeClass, Segment.Window) < WindowTarget(sizeClass))
        {
            return victim;
        }

        if (IsWorthLess(candidate, victim))
        {
            return candidate;
        }

        Lists.MoveToNewest(candidate, sizeClass, Segment.Probation);
        return victim;
    }

    public override uint Eldest(int sizeClass)
    {
        var oldest = OldestOfMain(sizeClass);
        return oldest != 0 ? oldest : Lists.Oldest(sizeClass, Segment.Window);
    }

    public override uint Pushed(int sizeClass)
    {
        var pushed = Lists.Oldest(sizeClass, Segment.Window);
        return pushed != 0 ? pushed : OldestOfMain(sizeClass);
    }

    public override bool IsWorthLess(uint giver, uint taker) =>
        sketch.Estimate(index.HashOf(giver)) <= sketch.Estimate(index.HashOf(taker));

    public override long StaleAfter(int sizeClass) => _reuse[sizeClass].Interval;

    public override bool TryResize(int entries) => sketch.TryResize(entries);

    private void LimitWindow(int sizeClass)
    {
        if (Lists.Count(sizeClass, Segment.Window) > WindowTarget(sizeClass))
        {
            Lists.MoveToNewest(Lists.Oldest(sizeClass, Segment.Window), sizeClass, Segment.Probation);
        }
    }

    private void LimitReused(int sizeClass)
    {
        var main = Lists.ValueCount(sizeClass) - Lists.Count(sizeClass, Segment.Window);
        if (Lists.Count(sizeClass, Segment.Reused) > main * ReusedShare)
        {
            Lists.MoveToNewest(Lists.Oldest(sizeClass, Segment.Reused), sizeClass, Segment.Probation);
        }
    }

    private uint OldestOfMain(int sizeClass)
    {
        var oldest = Lists.Oldest(sizeClass, Segment.Probation);
        return oldest != 0 ? oldest : Lists.Oldest(sizeClass, Segment.Reused);
    }

    private int WindowTarget(int sizeClass) => Math.Max(1, (int)(Lists.ValueCount(sizeClass) * climber.WindowShare));

    private void Report()
    {
        if (_hits + _misses >= ReportInterval)
        {
            climber.Report(_hits, _misses, index.Count);
            _hits = _misses = 0;
        }
    }
}
