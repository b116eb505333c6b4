namespace DistCache.Storage;

/// <summary>How many entries a step has checked, and the bytes of those that it has removed.</summary>
internal record struct ReclaimStep(int Checked, long FreedBytes);

/// <summary>
/// Lets a write into a nearly full store remove expired and cleared entries, so that it need not evict live ones. One write takes a bounded
/// number of steps. All writes together may check only as many entries as they have credit for: a search that frees memory pays for
/// itself, and a search among almost only live entries is left to the next sweep. Thread-safe; callers hold no shard's lock.
/// </summary>
internal sealed class DeadEntries(StoreState state)
{
    /// <summary>The steps for one page that a write needs. A step checks a page, or a batch of a <see cref="ClearedScan"/>.</summary>
    private const int StepsPerPage = 32;

    /// <summary>Beside its own pages, a write may need a page for the index and one for tombstones.</summary>
    private const int SparePages = 2;

    /// <summary>The credit after each sweep, in checked entries. It is some tens of milliseconds of work.</summary>
    private const long FullCredit = 64 << 10;

    /// <summary>A search pays for itself if one in 40 entries of 160 bytes is dead.</summary>
    private const int FreedBytesPerCredit = 4;

    /// <summary>The searches that written bytes pay for cost a fraction of the write. Checking a prefix costs more than a time.</summary>
    private const int WrittenBytesPerExpiryCredit = 16;
    private const int WrittenBytesPerClearCredit = 1_024;

    /// <summary>The search begins this early, because it may take many steps until a whole page is free.</summary>
    private readonly long _lowBytes = (state.SizeLimit / 64) + (SparePages * state.Classes.PageBytes);

    // Races between writers make these inexact, which does no harm.
    private long _expiryCredit = FullCredit;
    private long _clearCredit = FullCredit;
    private long _scanned;
    private int _nextShard;

    public void RenewCredit() => (_expiryCredit, _clearCredit) = (FullCredit, FullCredit);

    /// <summary>Call it before an entry of this size is admitted. The reserve is free memory that the entry must not use.</summary>
    public void ReclaimFor(long bytes, long reserveBytes, long now)
    {
        if (MayExist(now) && state.Pool.FreeBytes < bytes + reserveBytes + _lowBytes)
        {
            Reclaim(bytes, bytes + reserveBytes + (SparePages * state.Classes.PageBytes), now);
        }
    }

    /// <summary>Call it before a page is freed by eviction. Returns true if it has freed memory instead.</summary>
    public bool TryReclaimPage(long now) =>
        MayExist(now) && Reclaim(state.Classes.PageBytes, state.Pool.FreeBytes + state.Classes.PageBytes, now);

    private static long Settle(long credit, in ReclaimStep step) =>
        Math.Min(FullCredit, credit - step.Checked + (step.FreedBytes / FreedBytesPerCredit));

    private bool MayExist(long now) => state.Due.Earliest <= now || _scanned < state.Cleared.LastPrefixNumber;

    private bool Reclaim(long bytes, long wantedFreeBytes, long now)
    {
        using var pin = state.Pool.Memory.Handle.Pin();
        _expiryCredit = Math.Min(FullCredit, _expiryCredit + (bytes / WrittenBytesPerExpiryCredit));
        _clearCredit = Math.Min(FullCredit, _clearCredit + 1 + (bytes / WrittenBytesPerClearCredit));
        var hasFreed = false;
        for (var steps = StepsPerPage * (1 + (bytes / state.Classes.PageBytes)); steps > 0; steps--)
        {
            var (expired, cleared) = (RemoveExpired(now), RemoveCleared());
            hasFreed |= expired?.FreedBytes > 0 || cleared?.FreedBytes > 0;
            if ((expired ?? cleared) is null || state.Pool.FreeBytes >= wantedFreeBytes)
            {
                break;
            }
        }

        return hasFreed;
    }

    /// <summary>Null if there is nothing to do, or no credit.</summary>
    private ReclaimStep? RemoveExpired(long now)
    {
        if (_expiryCredit <= 0 || state.Due.Find(now, StepsPerPage) is not (> 0 and var page))
        {
            return null;
        }

        var shard = state.Shards[state.Pool.Memory.Info(page).Shard];
        var step = PageSweep.Run(state.Pool.Memory, shard, page, now, now);
        _expiryCredit = Settle(_expiryCredit, step);
        return Compact(shard, step);
    }

    /// <inheritdoc cref="RemoveExpired"/>
    private ReclaimStep? RemoveCleared()
    {
        var (number, first) = (state.Cleared.LastPrefixNumber, _nextShard);
        if (_clearCredit <= 0 || _scanned == number)
        {
            return null;
        }

        for (var i = 0; i < state.ShardCount; i++)
        {
            if (state.Shards[(first + i) % state.ShardCount] is { Cleared.IsPending: true } shard)
            {
                // Stay with a shard while that pays. The free chunks of different shards do not add up to a page.
                var step = shard.Cleared.Step();
                _nextShard = shard.Number + (step.FreedBytes > 0 ? 0 : 1);
                _clearCredit = Settle(_clearCredit, step);
                return Compact(shard, step);
            }
        }

        _scanned = number;
        return null;
    }

    /// <summary>Turns the chunks that a step has freed into pages, which every shard and size class can use.</summary>
    private ReclaimStep Compact(Shard shard, in ReclaimStep step)
    {
        shard.Compact(maximumPages: (step.FreedBytes + state.Classes.PageBytes - 1) / state.Classes.PageBytes);
        return step;
    }
}
