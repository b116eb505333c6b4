using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Storage;

/// <summary>
/// Removes expired entries, sparse pages and idle memory every few seconds, so that none of them waits for a read, and reports what was removed.
/// There is no timer wheel: it would need two more links per entry, and a move for each renewal of a sliding expiration. Expired entries
/// are never returned, so until the next scan they only take memory.
/// </summary>
internal sealed class ExpirationScanner(EntryStore store, StoreState state, TimeProvider time, ILogger logger) : IDisposable
{
    /// <summary>Entries that are removed under one hold of a shard's lock.</summary>
    private const int Batch = 32;

    /// <summary>Dropped tombstones are logged at most once in this time.</summary>
    private static readonly TimeSpan DroppedLogInterval = TimeSpan.FromMinutes(10);

    /// <summary>
    /// Evicted entries are logged at most once in this time. A full cache is no fault, but an operator who keeps sessions in it must know.
    /// </summary>
    private static readonly TimeSpan EvictedLogInterval = TimeSpan.FromHours(1);

    /// <summary>With fewer entries a crowded slot says little, and costs little.</summary>
    private const int EntriesForSlotCheck = 1_000;

    /// <summary>A slot with more than this part of all entries is crowded. Keys without a common hash tag spread over thousands of slots.</summary>
    private const int CrowdedPart = 20;

    private readonly PageMemory _memory = state.Pool.Memory;
    private readonly LogThrottle _droppedLog = new(DroppedLogInterval, time);
    private readonly LogThrottle _evictedLog = new(EvictedLogInterval, time);
    private readonly ITimer _timer = StartTimer(new(store), time);
    private bool _isSweeping;
    private int _ticks;
    private long _sweptAt;
    private bool _hasWarnedOfSlot;
    private MemoryStatistics _counted;
    private long _loggedDropped;
    private long _loggedEvicted;

    public void Dispose() => _timer.Dispose();

    /// <summary>Runs one round, unless the last one still runs: a sweep of very many entries may take longer than the interval.</summary>
    public void Sweep()
    {
        // In either case: tombstones age while the process runs.
        var now = time.GetUtcNow().ToUnixTimeMilliseconds();
        state.RecordActivity(now);
        Interlocked.Increment(ref _ticks);
        if (Interlocked.Exchange(ref _isSweeping, true))
        {
            return;
        }

        try
        {
            using var pin = _memory.Handle.Pin();

            // Clears age by ticks, so a pause of the process does not count.
            if (store.Cleared.Pass(Interlocked.Exchange(ref _ticks, 0) * (long)EntryStore.SweepInterval.TotalMilliseconds))
            {
                store.RemoveCleared();
                store.Cleared.Forget(all: false);
            }

            FreeMemory(now);
            Report(store.Statistics);
        }
        catch (ObjectDisposedException)
        {
            // The store was disposed meanwhile, so nothing is left to sweep.
        }
        finally
        {
            Volatile.Write(ref _isSweeping, false);
        }
    }

    /// <summary>Removes up to one batch if the page may have entries that expire by <paramref name="until"/>; true if more may remain.</summary>
    public bool SweepPage(Shard shard, int page, long now, long until)
    {
        using var change = shard.Lock.Change();

        // The page may belong to another shard by now. If it is still this shard's, it stays so while the lock is held.
        var isMore = _memory.Info(page).MayBeDue(shard.Number, until) && SweepPageLocked(shard.Store.Departures, page, now);
        shard.Store.Departures.LeaveTombstones(now);
        return isMore;
    }

    /// <summary>The timer refers to the store weakly: one that is never disposed can be collected, and then the timer ends too.</summary>
    private static ITimer StartTimer(WeakReference<EntryStore> store, TimeProvider time)
    {
        // Otherwise the timer would keep the async locals of the first writer.
        using var flow = ExecutionContext.SuppressFlow();
        ITimer? timer = null;
        return timer = time.CreateTimer(Tick, null, EntryStore.SweepInterval, EntryStore.SweepInterval);

        void Tick(object? _)
        {
            if (store.TryGetTarget(out var alive))
            {
                alive.Sweep();
            }
            else
            {
                timer?.Dispose();
            }
        }
    }

    private void FreeMemory(long now)
    {
        // The pages' due times come from this clock. If it was set back, check every page that has expiring entries.
        var until = now < _sweptAt ? long.MaxValue - 1 : now;
        _sweptAt = now;
        var pages = state.Pool.PageCount;
        for (var page = _memory.Geometry.FirstPage; page < pages; page++)
        {
            var owner = _memory.Info(page).Shard;
            while (_memory.Info(page).MayBeDue(owner, until) && SweepPage(state.Shards[owner], page, now, until)) { }
        }

        foreach (var shard in state.Shards)
        {
            using (shard.Lock.Change())
            {
                // Those of entries that were evicted to give memory to other shards.
                shard.Store.Departures.LeaveTombstones(now);
            }

            for (var isMore = true; isMore; )
            {
                using var change = shard.Lock.Change();
                isMore = shard.Store.Evictor.TryCompact();
            }
        }

        state.Pool.Trim();
    }

    private bool SweepPageLocked(EntryRemoval removal, int page, long now)
    {
        ref var info = ref _memory.Info(page);
        var earliest = long.MaxValue;
        var removed = 0;
        for (var unit = 0; unit < info.FirstUnused; unit += info.ChunkUnits)
        {
            var handle = _memory.HandleOf(page, unit);
            if (_memory.Header(handle).Shape is { IsFree: true } or { Expires: false })
            {
                continue;
            }

            var isLast = info.Live == 1;
            if (!removal.ExpireIfDue(handle, now))
            {
                earliest = Math.Min(earliest, removal.LookedAtAgain(handle, now));
            }
            else if (isLast || ++removed == Batch)
            {
                // With its last entry the page has returned to the pool. Another shard may use it already.
                return !isLast;
            }
        }

        info.EarliestDue = earliest;
        return false;
    }

    private void Report(in MemoryStatistics now)
    {
        Metrics.EntriesRemoved(now.EvictedForSize - _counted.EvictedForSize, "size");
        Metrics.EntriesRemoved(now.Expired - _counted.Expired, "expired");
        Metrics.EntriesRemoved(now.TombstonesDropped - _counted.TombstonesDropped, "tombstone");
        _counted = now;
        if (now.TombstonesDropped > _loggedDropped && _droppedLog.TryPass())
        {
            Log.TombstonesDropped(logger, now.TombstonesDropped - _loggedDropped, state.SizeLimit / StoreState.TombstoneShare);
            _loggedDropped = now.TombstonesDropped;
        }

        if (now.EvictedForSize > _loggedEvicted && _evictedLog.TryPass())
        {
            Log.EntriesEvicted(logger, now.EvictedForSize - _loggedEvicted, state.SizeLimit, now.Entries);
            _loggedEvicted = now.EvictedForSize;
        }

        // Explains hash tags once if many entries are in one slot: they cannot be spread over the nodes.
        if (
            !_hasWarnedOfSlot
            && now.Entries >= EntriesForSlotCheck
            && store.KeepsTombstones
            && state.SlotCounts.Max() > now.Entries / CrowdedPart
        )
        {
            _hasWarnedOfSlot = true;
            Log.SlotCrowded(logger, state.SlotCounts.Max(), now.Entries);
        }
    }
}
