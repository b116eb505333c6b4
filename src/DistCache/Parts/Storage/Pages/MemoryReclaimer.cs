namespace DistCache.Storage;

/// <summary>
/// Frees memory when the budget is used up: evicts from the shard that holds the most, then from the other shards. The reclaimer holds no
/// shard's lock when it calls a shard. If no shard can free anything, the memory is held by protected entries, or by large values that
/// are being written or read and will release it soon.
/// </summary>
internal struct MemoryReclaimer(StoreState state)
{
    private static readonly TimeSpan MaximumWait = TimeSpan.FromSeconds(10);

    private SpinWait _spin;
    private long _startedWaiting;

    /// <summary>How far <see cref="TryMake()"/> goes when nothing else is left.</summary>
    public Reach Reach { get; set; } = Reach.Tombstones;

    /// <summary>Waits briefly for operations that hold memory and cannot release it yet.</summary>
    /// <exception cref="InsufficientMemoryException">This operation has waited for more than ten seconds.</exception>
    public void Wait()
    {
#pragma warning disable RS0030 // This limits a spin wait for other threads, during which virtual time would stand still.
        _startedWaiting = _startedWaiting == 0 ? Environment.TickCount64 : _startedWaiting;
        if (Environment.TickCount64 - _startedWaiting > MaximumWait.TotalMilliseconds)
#pragma warning restore RS0030
        {
            throw new InsufficientMemoryException(
                $"No memory could be freed for the entry within {MaximumWait.TotalSeconds} s: "
                    + $"{state.Pool.ChargedBytes} of {state.SizeLimit} bytes are in use."
            );
        }

        _spin.SpinOnce();
    }

    /// <summary>
    /// Frees a page for a shard's tables if they need one. The shard also works without the page, so this method does not wait.
    /// </summary>
    public readonly void MakeForTablesOf(Shard shard)
    {
        if (!shard.Store.WantsPage)
        {
            return;
        }

        // There may be an idle page by now: try that before anything is evicted.
        shard.Grow();
        if (shard.Store.WantsPage && TryMake(Reach.Values))
        {
            shard.Grow();
        }
    }

    /// <summary>Frees a page; false if no shard can free anything now.</summary>
    public readonly bool TryMake()
    {
        for (var reach = Reach.Values; reach <= Reach; reach++)
        {
            if (TryMake(reach))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether an entry of this size fits only if protected entries beyond <paramref name="reach"/> are evicted.</summary>
    public readonly bool IsBlockedByProtected(long entryBytes, Reach reach)
    {
        var (unevictable, hasProtected) = (0L, false);
        foreach (var shard in state.Shards)
        {
            var measured = shard.MeasureUnevictable(reach);
            (unevictable, hasProtected) = (unevictable + measured.Bytes, hasProtected || measured.HasProtected);
        }

        // One page more: a small entry may need a whole page, and a large entry is rounded up.
        var beyondShare = state.ProtectedShare.ExcessBytes(countsPresumed: reach < Reach.Presumed);
        return hasProtected && entryBytes + state.Classes.PageBytes > state.MaximumEntryBytes - unevictable + beyondShare;
    }

    private readonly bool TryMake(Reach reach)
    {
        var (richest, most) = (state.Shards[0], long.MinValue);
        foreach (var shard in state.Shards)
        {
            var bytes = shard.Store.Evictor.HasBorrowingTombstones ? long.MaxValue : shard.Store.ContestedBytes;
            (richest, most) = bytes > most ? (shard, bytes) : (richest, most);
        }

        if (richest.TryGivePage(reach))
        {
            return true;
        }

        // Take the shards in turns. Otherwise, while the richest shard holds only protected entries, the first shard would give all pages.
        var first = state.NextShardToAsk();
        for (var i = 0; i < state.ShardCount; i++)
        {
            if (state.Shards[(first + i) % state.ShardCount].TryGivePage(reach))
            {
                return true;
            }
        }

        return false;
    }
}
