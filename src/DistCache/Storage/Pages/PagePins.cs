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
        _memory.Info(_memory.PageOf(handle)).Previous++;
    }

    public void Unpin(uint handle)
    {
        var head = _memory.PageOf(handle);
        using (shardLock.Hold())
        {
            ref var info = ref _memory.Info(head);
            info.Previous--;
            if (info.Previous == 0 && info.IsLeaving)
            {
                LargeEntries.Free(pool, head);
            }
        }

        _memory.Handle.Unpin();
    }
}
