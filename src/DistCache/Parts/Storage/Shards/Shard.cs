using System.Runtime.InteropServices;
using DistCache.Entries;
using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// A part of the store with its own lock, entries and counters. The shard applies the rules of versions and expiration. Most reads are
/// lock-free. Otherwise the lock is held to look up one key and copy at most half a page, or at worst while one page is emptied. No thread
/// holds the locks of two shards. Large values are pinned and copied without the lock.
/// </summary>
internal sealed class Shard
{
    private readonly PageMemory _memory;
    private readonly StripedReadBuffer _notes = new();
    private readonly KeyIndex _index;
    private readonly PagePins _pins;

    public Shard(StoreState state, int number, int baseBuckets, Eviction eviction)
    {
        Number = number;
        _memory = state.Pool.Memory;
        Store = new ShardEntries(state, number, baseBuckets, eviction, Counters, _notes);
        _index = Store.Index;
        _pins = new PagePins(Lock, state.Pool);
        Cleared = new ClearedScan(state, Lock, Store);
        Scan = new StoreScan(Lock, Store, Cleared, _pins, _memory);
        Cold = new ColdValues(state, Lock, Store, _pins);
        Tier = new ShardTier(state, Lock, Store, Counters, Cold);
    }

    public int Number { get; }

    /// <summary>Guards <see cref="Store"/> and <see cref="Counters"/>.</summary>
    public SequenceLock Lock { get; } = new();

    public ShardEntries Store { get; }

    public ShardCounters Counters { get; } = new();

    public StoreScan Scan { get; }

    public ClearedScan Cleared { get; }

    public ColdValues Cold { get; }

    public ShardTier Tier { get; }

    public MemoryStatistics AddTo(in MemoryStatistics sum)
    {
        using (Lock.Hold())
        {
            return _notes.AddTo(Counters.AddTo(sum, Store.Count));
        }
    }

    public LookupOutcome Read(
        ulong keyHash,
        ReadOnlySpan<byte> key,
        Span<byte> destination,
        bool renew,
        TimeProvider time,
        out EntryInfo info,
        out int valueLength,
        RenewalVeto? veto = null
    )
    {
        return
            VirtualMemory.CanReadReleased
            && TryReadWithoutLock(keyHash, key, destination, renew, time, out var outcome, out info, out valueLength)
            ? outcome
            : ReadUnderLock(keyHash, key, destination, renew, veto, time.GetUtcNow().ToUnixTimeMilliseconds(), out info, out valueLength);
    }

    /// <summary>Returns false if there is no memory for the entry. The caller then frees memory and calls again.</summary>
    public bool TryApply(ref EntryWrite write, long now)
    {
        using (Lock.Change())
        {
            if (IsSupersededLocked(ref write, now, out var handle))
            {
                return true;
            }

            var replacedBytes = handle == 0 ? 0 : _memory.Header(handle).Shape.TotalBytes;
            if (!(write.Move == TierMove.None ? Store.TryPut(write, handle) : Tier.TryMoveLocked(write, handle)))
            {
                return false;
            }

            if (Invariants.AreChecked)
            {
                Invariants.Assert(
                    write.Info.IsTombstone || VersionLocked(write) == write.Info.Version,
                    "A value that was stored is found under its version."
                );
            }

            if (write.Age is { } age && Store.Find(write.KeyHash, write.Key) is var stored and not 0)
            {
                Store.Ages.Set(stored, write.KeyHash, age);
            }

            // The pages of a large entry belong to the shard from here on.
            (write.Held, write.Head, write.AddedBytes) = (write.Info.Version, 0, write.TotalBytes - replacedBytes);
            Store.Departures.LeaveTombstones(now);
            return true;
        }
    }

    /// <summary>Applies a write for which there is no capacity: the write removes the older version, and is evicted at once.</summary>
    public void EvictOnArrival(ref EntryWrite write, long now)
    {
        using (Lock.Change())
        {
            if (write.Move == TierMove.None && !IsSupersededLocked(ref write, now, out var handle))
            {
                Store.Departures.EvictOnArrival(write, handle);
                Store.Departures.LeaveTombstones(now);
                (write.Held, write.IsEvicted) = (write.Info.Version, true);
            }
        }
    }

    /// <summary>True if this version or a higher one is stored already, so that nothing is left to do.</summary>
    public bool IsSuperseded(ref EntryWrite write, long now)
    {
        using (Lock.Change())
        {
            return IsSupersededLocked(ref write, now, out _);
        }
    }

    /// <summary>Removes the stored entry if it is a large one that this write is about to replace.</summary>
    public bool TryDropLarge(in EntryWrite write)
    {
        using (Lock.Change())
        {
            var handle = Store.Find(write.KeyHash, write.Key);
            if (handle == 0 || !Store.IsLarge(handle) || !write.Replaces(_memory.Header(handle).Version))
            {
                return false;
            }

            Store.Remove(handle);
            return true;
        }
    }

    public bool Renew(ulong keyHash, ReadOnlySpan<byte> key, EntryVersion version, long lastAccess, long now, out EntryInfo before)
    {
        before = default;
        using (Lock.Change())
        {
            var handle = FindLiveLocked(keyHash, key, now);
            if (handle == 0 || _memory.Header(handle).Version != version)
            {
                return false;
            }

            before = Store.InfoOf(handle);
            Store.Use(handle, lastAccess);
            return true;
        }
    }

    public EntryAge? AgeOf(ulong keyHash, ReadOnlySpan<byte> key)
    {
        using (Lock.Change())
        {
            Store.SettleUses();
            return Store.Find(keyHash, key) is var handle and not 0 ? Store.Ages.Of(handle) : null;
        }
    }

    public void LowerAge(ulong keyHash, ReadOnlySpan<byte> key, EntryVersion version, EntryAge age)
    {
        using (Lock.Change())
        {
            Store.SettleUses();
            if (
                Store.Find(keyHash, key) is var handle and not 0
                && _memory.Header(handle) is { Shape.IsTombstone: false } header
                && header.Version == version
            )
            {
                Store.Ages.Lower(handle, keyHash, age);
            }
        }
    }

    public bool Forget(ulong keyHash, ReadOnlySpan<byte> key, EntryVersion? version)
    {
        using (Lock.Change())
        {
            var handle = Store.Find(keyHash, key);
            if (handle == 0 || (version is { } exact && _memory.Header(handle).Version != exact))
            {
                return false;
            }

            Store.Remove(handle);
            return true;
        }
    }

    public void Grow()
    {
        using (Lock.Change())
        {
            Store.Grow();
        }
    }

    /// <summary>Frees the pages that sparse size classes do not need. The lock is held for one page at a time.</summary>
    public void Compact(long maximumPages = long.MaxValue)
    {
        for (var isMore = true; isMore && maximumPages > 0; maximumPages--)
        {
            using var change = Lock.Change();
            isMore = Store.Evictor.TryCompact();
        }
    }

    /// <summary>Returns a page to the pool and evicts entries for it if necessary; false if there is nothing to evict.</summary>
    public bool TryGivePage(Reach reach = Reach.Values)
    {
        using (Lock.Change())
        {
            return Store.Evictor.TryGivePage(reach);
        }
    }

    /// <summary>The result of <see cref="Evictor.UnevictableBytes"/>, and whether any protected entry is beyond the reach.</summary>
    public (long Bytes, bool HasProtected) MeasureUnevictable(Reach reach)
    {
        using (Lock.Hold())
        {
            var reached = reach >= Reach.Presumed ? Counters.PresumedBytes : 0;
            return (Store.Evictor.UnevictableBytes(reach), Counters.ProtectedBytes + Counters.ProtectedTombstoneBytes > reached);
        }
    }

    /// <summary>The bytes of the stored entry of this key, if it is a large protected value beyond the reach; otherwise 0.</summary>
    public long MeasureReplaced(in EntryWrite write, Reach reach)
    {
        using (Lock.Hold())
        {
            var handle = Store.Find(write.KeyHash, write.Key);
            var segment = handle != 0 && Store.IsLarge(handle) ? Store.Lists.SegmentOf(handle) : Segment.Window;
            var isBeyond = segment == Segment.Protected || (segment == Segment.Presumed && reach < Reach.Presumed);
            return isBeyond ? _memory.Header(handle).Shape.TotalBytes : 0;
        }
    }

    /// <summary>
    /// The lock-free read: copies the entry, then checks that the shard was not modified meanwhile. Concurrent reads write to no shared
    /// cache line. There is only one attempt. In every special case the method counts nothing and returns false, and the caller reads under
    /// the lock. These cases are an active writer, a large, expired or removed entry, a sliding expiration to renew, a value on disk, and a
    /// destination that is too short.
    /// </summary>
    /// <remarks>
    /// Why the content of freed memory is never returned:
    /// 1. The reader reads the sequence number.
    /// 2. A writer raises the number and frees the entry. The entry's page goes to the pool, to another shard or back to the system.
    /// 3. The reader copies whatever is there now, finds a different number and discards the bytes.
    /// This method is used only on systems where released memory reads as zeros.
    /// </remarks>
    private bool TryReadWithoutLock(
        ulong keyHash,
        ReadOnlySpan<byte> key,
        Span<byte> destination,
        bool renew,
        TimeProvider time,
        out LookupOutcome outcome,
        out EntryInfo info,
        out int valueLength
    )
    {
        (outcome, info, valueLength) = (LookupOutcome.Miss, default, 0);
        if (!Lock.TryLook(out var sequence) || !_index.TryGlance(keyHash, key, out var handle, out var shape, out var entry))
        {
            return false;
        }

        if (handle == 0)
        {
            if (!Lock.IsUnchanged(sequence))
            {
                return false;
            }

            _notes.NoteMiss();
            return true;
        }

        if (shape.IsTombstone || shape.IsOnDisk || shape.ValueLength > destination.Length || (renew && shape.HasWindow))
        {
            return false;
        }

        info = shape.InfoIn(entry);
        if (shape.Expires && info.DueAt <= time.GetUtcNow().ToUnixTimeMilliseconds())
        {
            return false;
        }

        shape.ValueIn(entry).CopyTo(destination);
        if (!Lock.IsUnchanged(sequence))
        {
            return false;
        }

        valueLength = shape.ValueLength;
        outcome = LookupOutcome.Hit;
        if (renew)
        {
            // Applying this use later writes to both neighbours in the recency list, so prefetch them now.
            ref readonly var header = ref MemoryMarshal.AsRef<EntryHeader>(entry);
            _memory.Prefetch(header.Newer);
            _memory.Prefetch(header.Older);
        }

        if (_notes.NoteHit(renew ? handle : 0, out var stripe))
        {
            TrySettle(stripe);
        }

        return true;
    }

    private LookupOutcome ReadUnderLock(
        ulong keyHash,
        ReadOnlySpan<byte> key,
        Span<byte> destination,
        bool renew,
        RenewalVeto? veto,
        long now,
        out EntryInfo info,
        out int valueLength
    )
    {
        uint handle;
        using (Lock.Change())
        {
            // The state before this use: the caller compares it to decide whether to report the use to other nodes.
            handle = FindLiveLocked(keyHash, key, now);
            (info, valueLength) = (handle == 0 ? default : Store.InfoOf(handle), 0);
            if (handle == 0 || info.IsTombstone)
            {
                _notes.NoteMiss();
                return handle == 0 ? LookupOutcome.Miss : LookupOutcome.Tombstone;
            }

            if (renew)
            {
                if (info.Expiration.Window != 0 && veto?.Invoke(info, now) == true)
                {
                    return LookupOutcome.Miss;
                }

                Store.Use(handle, now);
            }

            var stored = new StoredValue(_memory, handle);
            valueLength = stored.Length;
            if (stored.IsOnDisk)
            {
                return LookupOutcome.OnDisk;
            }

            if (valueLength > destination.Length)
            {
                return LookupOutcome.TooSmall;
            }

            Counters.Hits++;
            if (!Store.IsLarge(handle))
            {
                _memory.Header(handle).Shape.ValueIn(_memory.Chunk(handle)).CopyTo(destination);
                return LookupOutcome.Hit;
            }

            _pins.PinLocked(handle);
        }

        new StoredValue(_memory, handle).CopyTo(destination);
        _pins.Unpin(handle);
        return LookupOutcome.Hit;
    }

    /// <summary>
    /// Applies the recorded uses of one stripe if the lock is free. Otherwise the uses stay buffered, and the next writer applies the uses
    /// of all stripes.
    /// </summary>
    private void TrySettle(int stripe)
    {
        if (Lock.TryHold(out var scope))
        {
            using (scope)
            {
                if (!Lock.IsClosedLocked)
                {
                    Store.SettleUses(stripe);
                }
            }
        }
    }

    /// <summary>
    /// Whether this version or a higher one is stored already. For equal versions with a sliding expiration the later use counts: the entry
    /// may have expired here only because this node had not heard of its uses.
    /// </summary>
    private bool IsSupersededLocked(ref EntryWrite write, long now, out uint handle)
    {
        handle = FindLiveLocked(write.KeyHash, write.Key, now);
        write.Held = handle == 0 ? default : _memory.Header(handle).Version;
        if (write.Move != TierMove.None)
        {
            return handle == 0 || write.Held != write.Info.Version || !Tier.MayMoveLocked(handle, write.Move);
        }

        if (handle == 0 || write.Replaces(write.Held))
        {
            return false;
        }

        if (write.IsRestored && write.Held == write.Info.Version && _memory.Header(handle).Shape.IsTombstone)
        {
            return write.Info.IsTombstone;
        }

        if (write.Held != write.Info.Version || write.Info.Expiration.Window == 0)
        {
            return true;
        }

        if (_memory.Header(handle).Shape.IsTombstone)
        {
            return write.Info.IsTombstone;
        }

        if (write.Age is not { } age)
        {
            Store.Use(handle, write.Info.LastAccess);
        }
        else if (_memory.Header(handle).Shape.HasWindow)
        {
            StoredExpiration.Renew(_memory.Chunk(handle), _memory.Header(handle), write.Info.LastAccess);
            Store.Ages.Lower(handle, write.KeyHash, age);
        }

        return true;
    }

    private EntryVersion VersionLocked(in EntryWrite write) =>
        Store.Find(write.KeyHash, write.Key) is var handle and not 0 ? _memory.Header(handle).Version : default;

    /// <summary>Finds the entry. An expired entry is removed; if it leaves a tombstone, the tombstone's handle is returned.</summary>
    private uint FindLiveLocked(ulong keyHash, ReadOnlySpan<byte> key, long now)
    {
        var handle = Store.Find(keyHash, key);
        if (handle == 0 || !Store.Departures.ExpireIfDue(handle, now))
        {
            return handle;
        }

        Store.Departures.LeaveTombstones(now);
        return Store.Find(keyHash, key);
    }
}
