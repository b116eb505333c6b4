namespace DistCache.Storage;

/// <summary>Removes the expired entries of a page.</summary>
internal static class PageSweep
{
    /// <summary>The number of entries that are removed before a shard's lock is released.</summary>
    private const int Batch = 32;

    /// <summary>Does nothing unless the shard may have entries in the page that expire by <paramref name="until"/>.</summary>
    public static ReclaimStep Run(PageMemory memory, Shard shard, int page, long now, long until)
    {
        var step = default(ReclaimStep);
        for (var isMore = true; isMore; )
        {
            using var change = shard.Lock.Change();

            // The page may belong to another shard by now. If it is still this shard's, it stays so while the lock is held.
            isMore =
                memory.Info(page).MayBeDue(shard.Number, until) && RemoveBatchLocked(memory, shard.Store.Departures, page, now, ref step);
            shard.Store.Departures.LeaveTombstones(now);
        }

        return step;
    }

    /// <summary>Returns true if more expired entries may remain.</summary>
    private static bool RemoveBatchLocked(PageMemory memory, EntryRemoval removal, int page, long now, ref ReclaimStep step)
    {
        ref var info = ref memory.Info(page);
        var earliest = long.MaxValue;
        var removed = 0;
        for (var unit = 0; unit < info.FirstUnused; unit += info.ChunkUnits)
        {
            var handle = memory.HandleOf(page, unit);
            var shape = memory.Header(handle).Shape;
            step.Checked += shape.IsFree ? 0 : 1;
            if (shape is { IsFree: true } or { Expires: false })
            {
                continue;
            }

            var isLast = info.Live == 1;
            if (!removal.ExpireIfDue(handle, now))
            {
                earliest = Math.Min(earliest, removal.LookedAtAgain(handle, now));
                continue;
            }

            step.FreedBytes += shape.TotalBytes;
            if (isLast)
            {
                // After its last entry was removed, the page has returned to the pool. Another shard may already be using it.
                return false;
            }

            removed++;
            if (removed == Batch)
            {
                return true;
            }
        }

        info.EarliestDue = earliest;
        return false;
    }
}
