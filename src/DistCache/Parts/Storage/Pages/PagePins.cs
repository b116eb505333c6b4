using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// Keeps the pages of large entries alive while readers copy their values without the shard's lock. If the entry is removed or the store is
/// disposed, the pages stay until the last reader is done.
/// </summary>
internal sealed class PagePins(SequenceLock shardLock, PagePool pool)
{
    private readonly PageMemory _memory = pool.Memory;

    public void PinLocked(uint handle)
    {
        ObjectDisposedException.ThrowIf(!_memory.Handle.TryPin(), typeof(EntryStore));
        ref var info = ref _memory.Info(_memory.PageOf(handle));
        Invariants.Assert(info.State == PageState.LargeHead && !info.IsLeaving, "Only a large entry that is still stored is pinned.");
        info.Previous++;
    }

    public void Unpin(uint handle)
    {
        var head = _memory.PageOf(handle);
        using (shardLock.Hold())
        {
            ref var info = ref _memory.Info(head);
            Invariants.Assert(
                info.State == PageState.LargeHead && info.Previous > 0,
                "A pinned entry keeps its pages until its last reader is done."
            );
            info.Previous--;
            if (info.Previous == 0 && info.IsLeaving)
            {
                LargeEntries.Free(pool, head);
            }
        }

        _memory.Handle.Unpin();
    }
}
