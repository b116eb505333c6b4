using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// Passes a shard's entries to a visitor in the order of the index. The lock is held for a few buckets at a time; large values are pinned
/// and read without the lock.
/// </summary>
internal sealed class StoreScan(SequenceLock shardLock, ShardEntries store, ClearedScan cleared, PagePins pins, PageMemory memory)
{
    /// <summary>The number of buckets that are read before the lock is released.</summary>
    private const int Batch = 16;

    /// <summary>The lock is released after this many bytes of values, which a visitor copies in a few microseconds.</summary>
    private const int BatchBytes = 32 << 10;

    /// <summary>
    /// An index position is a part of a key's hash, so several keys can share one. A scan must be able to stop between such keys, so scan
    /// positions have this many extra bits. Ranks count down from the last of these keys, so removing a key never moves another key to a
    /// position that the scan has passed. Only a key that is added at exactly the position where a scan has paused can have that effect.
    /// </summary>
    private const int RankBits = 1;

    // The entries of the bucket that is being read; valid only until the lock is released.
    private readonly List<uint> _handles = [];
    private readonly List<(ulong Position, uint Handle)> _found = [];
    private readonly Comparison<(ulong Position, uint Handle)> _byPositionAndKey = (left, right) =>
        left.Position != right.Position
            ? left.Position.CompareTo(right.Position)
            : store.Index.KeyOf(left.Handle).SequenceCompareTo(store.Index.KeyOf(right.Handle));

    /// <summary>
    /// Passes the entries from <paramref name="position"/> on to the visitor. Returns false if the visitor has no more capacity; the
    /// position is then that of the rejected entry.
    /// </summary>
    public bool Show(SlotSet slots, ref ulong position, IScanVisitor visitor, long now)
    {
        while (position >> RankBits < store.Index.EndPosition)
        {
            uint pinned;
            EntryInfo info;
            StoredValue value;
            using (shardLock.Change())
            {
                if (visitor.WantsRecency || visitor.WantsAge)
                {
                    store.SettleUses();
                }

                if (!ShowBucketsLocked(slots, ref position, visitor, now, out pinned, out info))
                {
                    return false;
                }

                value = pinned != 0 ? ValueLocked(pinned, visitor) : default;
            }

            if (pinned != 0 && !ShowPinned(pinned, info, value, visitor))
            {
                return false;
            }

            position += pinned != 0 ? 1u : 0;
        }

        return true;
    }

    /// <summary>Removes all entries, and leaves no tombstones. The lock is held for one bucket at a time.</summary>
    public void RemoveAll()
    {
        for (var position = 0UL; position < store.Index.EndPosition; )
        {
            using var change = shardLock.Change();
            position = store.Index.Read(position, slots: null, _handles);
            foreach (var handle in _handles)
            {
                store.Remove(handle);
            }
        }
    }

    /// <summary>
    /// Passes the entries of a few buckets to the visitor. Stops early after <c>BatchBytes</c>, or at a large entry, which is pinned for
    /// the caller.
    /// </summary>
    private bool ShowBucketsLocked(SlotSet slots, ref ulong position, IScanVisitor visitor, long now, out uint pinned, out EntryInfo info)
    {
        (pinned, info) = (0, default);
        var shownBytes = 0;
        store.Index.PrefetchScan(position >> RankBits, Batch, slots, _handles);
        for (var i = 0; i < Batch && position >> RankBits < store.Index.EndPosition; i++)
        {
            var next = FindInBucketLocked(slots, position, now);
            foreach (var (at, handle) in _found)
            {
                if (shownBytes >= BatchBytes)
                {
                    position = at;
                    return true;
                }

                position = at;
                info = store.InfoOf(handle);
                if (store.IsLarge(handle))
                {
                    pins.PinLocked(handle);
                    pinned = handle;
                    return true;
                }

                var value = ValueLocked(handle, visitor);
                if (!visitor.Visit(store.Index.KeyOf(handle), info, value))
                {
                    return false;
                }

                shownBytes += value.Length;
            }

            position = next;
        }

        return true;
    }

    /// <summary>
    /// Fills <c>_found</c> with the entries of one bucket that belong to the slots, from the position on, sorted by position. Returns the
    /// position where the scan continues.
    /// </summary>
    private ulong FindInBucketLocked(SlotSet slots, ulong position, long now)
    {
        _found.Clear();
        var next = store.Index.Read(position >> RankBits, slots, _handles) << RankBits;
        foreach (var handle in _handles)
        {
            if (
                slots.Contains(memory.Header(handle).Shape.Slot)
                && ((store.Index.PositionOf(handle) + 1) << RankBits) - 1 is var at
                && at >= position
            )
            {
                _found.Add((at, handle));
                if (cleared.TryRemoveLocked(handle) || store.Departures.ExpireIfDue(handle, now))
                {
                    // Writing the expired entry's tombstone may move other entries, so read this bucket again.
                    store.Departures.LeaveTombstones(now);
                    _found.Clear();
                    return position;
                }
            }
        }

        _found.Sort(_byPositionAndKey);
        for (var i = _found.Count - 2; i >= 0; i--)
        {
            _found[i] = (Math.Min(_found[i].Position, _found[i + 1].Position - 1), _found[i].Handle);
        }

        while (_found is [var first, ..] && first.Position < position)
        {
            _found.RemoveAt(0);
        }

        return next;
    }

    private StoredValue ValueLocked(uint handle, IScanVisitor visitor) =>
        new(memory, handle)
        {
            Recency = visitor.WantsRecency ? store.RecencyOf(handle) : null,
            Age = visitor.WantsAge ? store.Ages.Of(handle) : null,
        };

    private bool ShowPinned(uint handle, in EntryInfo info, StoredValue value, IScanVisitor visitor)
    {
        try
        {
            return visitor.Visit(store.Index.KeyOf(handle), info, value);
        }
        finally
        {
            pins.Unpin(handle);
        }
    }
}
