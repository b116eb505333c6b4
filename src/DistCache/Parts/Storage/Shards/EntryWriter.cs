using System.Buffers;
using System.Runtime.CompilerServices;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>Writes entries to their shards. Frees memory for an entry, or rejects the entry if no room can be made. Thread-safe.</summary>
internal sealed class EntryWriter(StoreState state, Eviction eviction, TimeProvider time)
{
    /// <summary>Without eviction, new entries leave a sixth of the budget free for tombstones, tables and partly filled pages.</summary>
    private const int PartForOthers = 6;

    /// <summary>Replicas of entries that another node has accepted leave only an eighth of the budget free.</summary>
    private const int PartForOthersBesideCopies = 8;

    /// <summary>Pinned entries are never evicted, so a new one is rejected if together they take this share of the budget.</summary>
    private const int PinnedPercent = 10;

    /// <summary>
    /// Irreplaceable entries count towards that limit only up to this share, which leaves capacity for the pinned entries that are needed
    /// to process them.
    /// </summary>
    private const int IrreplaceablePercent = 9;

    /// <summary>The limit for new irreplaceable entries is lower.</summary>
    private const int NewIrreplaceablePercent = 5;

    /// <summary>Pinned entries that were already acknowledged have room even if the cluster shrinks to a quarter.</summary>
    private const int AcknowledgedPinnedPercent = 40;

    /// <summary>
    /// Before anything is evicted for a value above a sixteenth of the budget, the writer checks that the value fits beside the protected
    /// entries. The check visits all shards, so smaller values are checked only when nothing is left to evict.
    /// </summary>
    private const int PartCheckedInAdvance = 16;

    /// <summary>
    /// Serializes the writes of irreplaceable entries, so that concurrent writes cannot exceed the limit together. Lock order: this lock
    /// comes before <c>_gatherLock</c> and the shards' locks.
    /// </summary>
    private readonly Lock _irreplaceableLock = new();

    /// <summary>
    /// Only one writer at a time takes pages for a large entry, because two half-finished ones could starve each other. Lock order: this
    /// lock, a shard's lock, the pool's lock.
    /// </summary>
    private readonly Lock _gatherLock = new();

    private readonly long _reserveBytes = eviction == Eviction.None ? state.SizeLimit / PartForOthers : 0;

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Writes the entry unless this version or a later one is stored.</summary>
    /// <exception cref="InsufficientMemoryException">No memory could be freed within ten seconds.</exception>
    public ApplyOutcome Apply(ref EntryWrite write, Admission admission)
    {
        if (write.Info.IsTombstone || !KeySpaces.Has(write.Key, KeyTraits.Irreplaceable))
        {
            return ApplyIfItFits(ref write, admission);
        }

        lock (_irreplaceableLock)
        {
            return ApplyIfItFits(ref write, admission);
        }
    }

    /// <summary>Whether a value would be admitted after others that add <paramref name="addedBytes"/>. Adds its own growth.</summary>
    public bool Admits(in EntryWrite write, Admission admission, ref long addedBytes)
    {
        var shard = state.ShardOf(write.KeyHash);
        state.Dead.ReclaimFor(write.TotalBytes, _reserveBytes + addedBytes, Now);
        var isAdmitted =
            write.TotalBytes <= state.MaximumEntryBytes
            && Fits(shard, write, admission, addedBytes)
            && !(
                write.TotalBytes > state.SizeLimit / PartCheckedInAdvance && IsBlocked(shard, write, admission, new MemoryReclaimer(state))
            );
        var outcome = shard.Read(write.KeyHash, write.Key, [], renew: false, time, out _, out var heldLength);
        addedBytes += outcome is LookupOutcome.Hit or LookupOutcome.TooSmall
            ? Math.Max(0, write.Value.Length - heldLength)
            : write.TotalBytes;
        return isAdmitted;
    }

    private ApplyOutcome ApplyIfItFits(ref EntryWrite write, Admission admission)
    {
        write.IsRestored = admission == Admission.Restored;
        var (shard, now) = (state.ShardOf(write.KeyHash), Now);
        state.Dead.ReclaimFor(write.TotalBytes, _reserveBytes, now);
        if (write.TotalBytes > state.MaximumEntryBytes || (!write.Info.IsTombstone && !Fits(shard, write, admission)))
        {
            return shard.IsSuperseded(ref write, Now) ? write.Outcome : ApplyOutcome.TooLarge;
        }

        var reclaimer = new MemoryReclaimer(state);
        if (write.TotalBytes <= state.Classes.LargestChunkBytes)
        {
            for (; !TryApply(shard, ref write, reclaimer, now) && MayTryAgain(shard, ref write, admission, ref reclaimer); now = Now)
            {
                reclaimer.Wait();
            }
        }
        else if (write.TotalBytes > state.SizeLimit / PartCheckedInAdvance && IsBlocked(shard, write, admission, reclaimer))
        {
            if (write.IsAtomic)
            {
                return shard.IsSuperseded(ref write, Now) ? write.Outcome : ApplyOutcome.TooLarge;
            }

            shard.EvictOnArrival(ref write, Now);
        }
        else if (!shard.IsSuperseded(ref write, Now))
        {
            // Other large writes may hold all the pages. After a failure, hold the gather lock until the entry is linked: otherwise two
            // writers could keep taking pages from each other in a livelock.
            var isDone = TryApplyLarge(shard, ref write, reclaimer);
            while (!isDone && MayTryAgain(shard, ref write, admission, ref reclaimer))
            {
                reclaimer.Wait();
                lock (_gatherLock)
                {
                    isDone = TryApplyLarge(shard, ref write, reclaimer);
                }
            }
        }

        return write.Outcome;
    }

    /// <summary>
    /// Whether the entry would fit only by evicting protected entries that it may not evict, not counting its own older version.
    /// </summary>
    private bool IsBlocked(Shard shard, in EntryWrite write, Admission admission, in MemoryReclaimer reclaimer) =>
        ReachOf(write, admission) is var reach and not Reach.Protected
        && reclaimer.IsBlockedByProtected(write.TotalBytes - shard.MeasureReplaced(write, reach), reach);

    /// <summary>
    /// Decides what follows an attempt that found nothing to evict. If protected entries are in the way, waiting does not help: either the
    /// entry is evicted on arrival and the result is false, or the next attempt evicts protected entries. Both are logged as warnings.
    /// </summary>
    private bool MayTryAgain(Shard shard, ref EntryWrite write, Admission admission, ref MemoryReclaimer reclaimer)
    {
        if (reclaimer.Reach == Reach.Protected || !reclaimer.IsBlockedByProtected(write.TotalBytes, reclaimer.Reach))
        {
            return true;
        }

        // It is too late to reject an atomic write: the attempt may have removed the older value.
        if (reclaimer.Reach < ReachOf(write, admission) || write.IsAtomic)
        {
            reclaimer.Reach++;
            return true;
        }

        shard.EvictOnArrival(ref write, Now);
        return false;
    }

    /// <summary>
    /// What may be evicted for the entry if nothing else is left. Only large values are ever evicted on arrival. A small entry may be a
    /// counter or a claim, and takes at most one page from the protected entries.
    /// </summary>
    private Reach ReachOf(in EntryWrite write, Admission admission) =>
        write.TotalBytes <= state.Classes.LargestChunkBytes || (eviction == Eviction.None && admission != Admission.Restored)
            ? Reach.Protected
            : state.Protection.SegmentOf(write) switch
            {
                Segment.Window => Reach.Tombstones,
                Segment.Presumed => Reach.Presumed,
                _ => Reach.Protected,
            };

    /// <summary>
    /// Whether there is capacity for a value. Only capped values and values that cannot be evicted are limited. A value that replaces
    /// another value needs capacity only for the difference in length.
    /// </summary>
    private bool Fits(Shard shard, in EntryWrite write, Admission admission, long promisedBytes = 0)
    {
        var reclaimer = QuotaInKeySpace(write.Key, write.Value, admission);
        if (eviction == Eviction.None && admission != Admission.Restored && !KeySpaces.Has(write.Key, KeyTraits.AdmittedWhenFull))
        {
            var reserve = state.SizeLimit / (admission == Admission.New ? PartForOthers : PartForOthersBesideCopies);
            var free = state.Pool.FreeBytes - reserve;
            free += free < write.TotalBytes + promisedBytes ? state.Shards.Sum(static one => one.Store.Evictor.BorrowedBytes) : 0;
            reclaimer = Math.Min(reclaimer, free);
        }

        reclaimer -= promisedBytes;
        if (write.TotalBytes <= reclaimer || admission == Admission.Checked)
        {
            return true;
        }

        var outcome = shard.Read(write.KeyHash, write.Key, [], renew: false, time, out _, out var heldLength);
        var replacesValue = outcome is LookupOutcome.Hit or LookupOutcome.TooSmall;
        return replacesValue && write.Value.Length - heldLength <= Math.Max(0, reclaimer);
    }

    /// <summary>The bytes that are left below the limit which the key's traits set.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private long QuotaInKeySpace(ReadOnlySpan<byte> key, in ReadOnlySequence<byte> value, Admission admission)
    {
        if (KeySpaces.Has(key, KeyTraits.NeverEvicted))
        {
            return PinnedLimitFor(key, admission) - state.PinnedBytes;
        }

        return admission == Admission.New && KeySpaces.Has(key, KeyTraits.Capped) ? state.Capped.QuotaFor(value) : long.MaxValue;
    }

    private long PinnedLimitFor(ReadOnlySpan<byte> key, Admission admission)
    {
        var isIrreplaceable = KeySpaces.Has(key, KeyTraits.Irreplaceable);
        return admission != Admission.New ? Share(AcknowledgedPinnedPercent + (isIrreplaceable ? 0 : PinnedPercent - IrreplaceablePercent))
            : isIrreplaceable ? Share(NewIrreplaceablePercent)
            : Share(PinnedPercent) + Math.Max(0, state.IrreplaceableBytes - Share(IrreplaceablePercent));

        long Share(int percent) => state.SizeLimit * percent / 100;
    }

    /// <summary>Returns false if the shard needs memory and nothing can be evicted now.</summary>
    private bool TryApply(Shard shard, ref EntryWrite write, in MemoryReclaimer reclaimer, long now)
    {
        while (!shard.TryApply(ref write, now))
        {
            if (!reclaimer.TryMake())
            {
                return false;
            }
        }

        reclaimer.MakeForTablesOf(shard);
        return true;
    }

    /// <summary>Takes all pages, fills them without a shard's lock, and then links the entry, which makes it visible.</summary>
    private bool TryApplyLarge(Shard shard, ref EntryWrite write, in MemoryReclaimer reclaimer)
    {
        using var pin = state.Pool.Memory.Handle.Pin();
        try
        {
            if (!TryGather(shard, ref write, reclaimer))
            {
                return false;
            }

            LargeEntries.Write(state.Pool.Memory, write);
            return TryApply(shard, ref write, reclaimer, Now);
        }
        finally
        {
            // Free the pages that were not linked before the caller waits: another large write may need just one more page.
            LargeEntries.Free(state.Pool, write.Head);
            write.Head = 0;
        }
    }

    /// <summary>Takes the pages for a large entry and evicts other entries for them; false if nothing can be evicted now.</summary>
    private bool TryGather(Shard shard, ref EntryWrite write, in MemoryReclaimer reclaimer)
    {
        var memory = state.Pool.Memory;
        var pageBytes = memory.Geometry.PageBytes;
        lock (_gatherLock)
        {
            ref var link = ref write.Head;
            for (var left = write.TotalBytes; left > 0; left -= pageBytes)
            {
                int page;
                while (
                    !state.Pool.TryTakeLarge(
                        (int)Math.Min(pageBytes, left),
                        write.Head == 0 ? PageState.LargeHead : PageState.LargeTail,
                        shard.Number,
                        out page
                    )
                )
                {
                    if (!TryFreeCapacityForLarge(shard, write, reclaimer))
                    {
                        return false;
                    }
                }

                link = page;
                link = ref memory.Info(page).Next;
            }
        }

        ref var head = ref memory.Info(write.Head);
        head.SizeClass = (byte)state.Classes.LargeClass;
        head.FirstUnused = head.ChunkUnits = (ushort)(pageBytes >> memory.Geometry.UnitShift);
        head.Live = 1;
        return true;
    }

    /// <summary>
    /// If the old and the new value do not both fit, the old value is removed before other keys are evicted, since it is about to be
    /// replaced. A read of the key then misses until the new value is linked, which irreplaceable and protected entries cannot afford.
    /// </summary>
    private bool TryFreeCapacityForLarge(Shard shard, in EntryWrite write, in MemoryReclaimer reclaimer) =>
        state.Protection.SegmentOf(write) switch
        {
            Segment.Pinned when KeySpaces.Has(write.Key, KeyTraits.Irreplaceable) => reclaimer.TryMake(),

            // The old value stays only while other writers may still release pages.
            Segment.Protected or Segment.Presumed when reclaimer.Reach < Reach.Presumed => reclaimer.TryMake(),
            _ => shard.TryDropLarge(write) || reclaimer.TryMake(),
        };
}
