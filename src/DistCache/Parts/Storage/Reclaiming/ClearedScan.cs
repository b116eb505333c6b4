namespace DistCache.Storage;

/// <summary>
/// Removes the cleared entries of one shard. Nothing says where they are, so a pass goes through the whole index, a step at a time.
/// </summary>
internal sealed class ClearedScan(StoreState state, SequenceLock shardLock, ShardEntries store)
{
    /// <summary>The number of entries that are checked before the lock is released.</summary>
    private const int Batch = 128;

    private readonly PageMemory _memory = state.Pool.Memory;
    private readonly List<uint> _handles = [];
    private ulong _position;

    /// <summary>The number of the last clear before the current pass began.</summary>
    private long _passNumber;
    private long _scanned;

    /// <summary>The shard has no entry that a clear up to this number covers.</summary>
    public long Scanned => Volatile.Read(ref _scanned);

    public bool IsPending => Scanned < state.Cleared.LastPrefixNumber;

    /// <summary>Removes the entries of all clears that are known now.</summary>
    public void Finish()
    {
        for (var number = state.Cleared.LastPrefixNumber; Scanned < number; )
        {
            Step(number);
        }
    }

    /// <summary>Continues the pass, or begins another one if it began before the clear with this number.</summary>
    public ReclaimStep Step(long number = 0)
    {
        using var change = shardLock.Change();
        if (_position == 0 || _passNumber < number)
        {
            (_position, _passNumber) = (0, state.Cleared.LastPrefixNumber);
        }

        var step = default(ReclaimStep);
        while (step.Checked < Batch && _position < store.Index.EndPosition)
        {
            _position = store.Index.Read(_position, slots: null, _handles);
            step.Checked += Math.Max(1, _handles.Count);
            foreach (var handle in _handles)
            {
                var bytes = _memory.Header(handle).Shape.TotalBytes;
                step.FreedBytes += TryRemoveLocked(handle) ? bytes : 0;
            }
        }

        if (_position >= store.Index.EndPosition)
        {
            _position = 0;
            Volatile.Write(ref _scanned, _passNumber);
        }

        return step;
    }

    /// <summary>Removes the entry if a clear covers it. The clear is its tombstone.</summary>
    public bool TryRemoveLocked(uint handle)
    {
        var version = _memory.Header(handle).Version;
        if (!IsPending || !state.Cleared.TryFind(store.Index.KeyOf(handle), out var cleared) || version >= cleared)
        {
            return false;
        }

        state.Journal?.Forgotten(store.Index.KeyOf(handle), version);
        store.Remove(handle);
        return true;
    }
}
