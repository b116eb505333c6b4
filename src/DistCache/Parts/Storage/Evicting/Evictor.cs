using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// Frees memory within one shard. Memory is divided into pages, and each page holds equal chunks of one size class. A class that needs a
/// chunk (the taker) either evicts one of its own entries, or gets a page that another class (the giver) frees. Ages are measured in uses
/// of the shard, not in time. A tombstone is <em>borrowing</em> if it uses spare memory beyond the tombstone limit. All removals go through
/// <see cref="ShardEntries"/>, which keeps the index, lists and counters consistent. Callers hold the shard's lock.
/// </summary>
internal sealed class Evictor(
    StoreState state,
    ShardEntries store,
    KeyIndex index,
    RecencyLists lists,
    SlabAllocator slabs,
    EvictionPolicy policy,
    ShardCounters counters,
    Eviction eviction
)
{
    /// <summary>
    /// Hysteresis: the giver's next victim must be over 25 % older than the taker's. Otherwise pages would move back and forth.
    /// </summary>
    private const int OlderByQuarter = 4;

    /// <summary>
    /// Freeing a page evicts up to a page's worth of entries, but none that is less than half as old as the entry that caused the decision.
    /// Otherwise one idle entry would cause the eviction of hot entries of the same size.
    /// </summary>
    private const int YoungerByFactor = 2;

    /// <summary>The estimated overhead of an entry: its header, its expiration, and its index entry.</summary>
    private const int BytesBesidePayload = 64;

    private const int MostDroppedAtOnce = 1_024;

    private const int NoClass = -1;

    private readonly PageMemory _memory = state.Pool.Memory;
    private readonly SizeClasses _classes = state.Classes;
    private readonly Victims _victims = new(state.ProtectedShare, store, lists, policy, counters);
    private readonly (int Evictions, uint Age)[] _untilAsked = new (int, uint)[state.Classes.Count];
    private readonly bool _mayEvict = eviction != Eviction.None;
    private readonly long _tombstoneLimit = state.SizeLimit / StoreState.TombstoneShare / state.ShardCount;

    /// <summary>
    /// Tombstones may exceed their limit while memory usage is below this threshold: 75 % of the usable budget, or 50 % if eviction is off.
    /// Without eviction more headroom is needed, because a write is rejected if the pages of dropped tombstones are not free yet.
    /// </summary>
    private readonly long _lowUsageBytes = (state.SizeLimit - state.FixedBytes) * (eviction == Eviction.None ? 2 : 3) / 4;

    /// <summary>Whether tombstones exceed their limit. Other shards read it without the lock.</summary>
    public bool HasBorrowingTombstones => counters.TombstoneBytes > _tombstoneLimit;

    /// <summary>The bytes by which tombstones exceed their limit.</summary>
    public long BorrowedBytes => Math.Max(0, counters.TombstoneBytes - _tombstoneLimit);

    /// <summary>Whether the shard holds less than its fair share of memory. Such a shard takes pages from other shards.</summary>
    public bool IsPoor => store.ContestedBytes < state.FairBytes;

    /// <summary>
    /// Whether memory usage is above the threshold by two measures: the pool's total, and this shard's entries extrapolated to all shards.
    /// Either alone could overestimate: the pool counts half-empty pages, and this shard may hold one huge value.
    /// </summary>
    private bool IsCrowded =>
        state.Pool.ChargedBytes > _lowUsageBytes
        && (counters.PayloadBytes + ((long)index.Count * BytesBesidePayload)) * state.ShardCount > _lowUsageBytes;

    /// <summary>
    /// Allocates a chunk of the size class and returns its handle. Tries the class's free chunks, then a new page from the pool, then
    /// dropping excess tombstones. After that, takes a page from a class with older entries, or evicts an entry of this class. Returns 0 if
    /// another shard must free memory first.
    /// </summary>
    public uint Allocate(int sizeClass)
    {
        var wasGiven = false;
        while (true)
        {
            var handle = slabs.TryAllocate(sizeClass);
            if (handle != 0)
            {
                return handle;
            }

            if (slabs.TryGrow(sizeClass) || TryDropBorrowingTombstones())
            {
                continue;
            }

            if (IsPoor || AreOthersBorrowing())
            {
                return 0;
            }

            _victims.Begin(Reach.Values);
            if (!_victims.HasValue(sizeClass))
            {
                if (!TryGivePage())
                {
                    return 0;
                }

                continue;
            }

            // If wasGiven is set, this call has freed a page but did not get it: another shard took the page, or a reader still pins it.
            // Evict from this class then, rather than hold the lock to free a second page. The flag stays clear if this class's entries are
            // much younger than the giver's, so that hot entries are not evicted.
            var isStale = false;
            var giver = wasGiven ? NoClass : OlderClass(sizeClass, out isStale);
            if (isStale)
            {
                GiveStalePageOf(giver);
                wasGiven = true;
            }
            else if (giver >= 0)
            {
                var minimumAge = _victims.Eldest(giver) is var eldest and not 0 ? store.AgeOf(eldest) / YoungerByFactor : 0;
                wasGiven =
                    GivePageOf(giver, _victims.Pushed(sizeClass))
                    && _victims.Eldest(sizeClass) is var own and not 0
                    && store.AgeOf(own) >= minimumAge;
            }
            else
            {
                _victims.Evict(_victims.Choose(sizeClass));
            }
        }
    }

    /// <summary>
    /// Returns a page, or the pages of a large entry, to the pool, or evicts entries towards that goal. A class with a page's worth of free
    /// chunks is preferred, because it needs no eviction. Otherwise the class with the oldest value gives up a page. Returns
    /// false if there is nothing to free within <paramref name="reach"/>.
    /// </summary>
    public bool TryGivePage(Reach reach = Reach.Values)
    {
        if (TryDropBorrowingTombstones())
        {
            return true;
        }

        if (AreOthersBorrowing())
        {
            return false;
        }

        store.SettleUses();
        _victims.Begin(reach);
        if (FindGiver(spared: NoClass, taker: 0) is var giver and not NoClass)
        {
            GivePageOf(giver);
            return true;
        }

        var tombstone = _victims.Tombstone();
        if (tombstone != 0)
        {
            GivePageWith(tombstone);
        }

        return tombstone != 0;
    }

    /// <summary>
    /// Like <see cref="TryGivePage"/>, but evicts only what cannot move to the disk tier: small entries, and entries that are on disk.
    /// </summary>
    public bool TryGiveResidentPage()
    {
        if (TryDropBorrowingTombstones())
        {
            return true;
        }

        store.SettleUses();
        _victims.Begin(Reach.Values, state.FirstMovableClass);
        var giver = FindGiver(spared: NoClass, taker: 0);
        if (giver != NoClass)
        {
            GivePageOf(giver);
        }

        return giver != NoClass;
    }

    /// <summary>
    /// Frees one page with few entries by moving them to other pages of their class; false if no class has enough free chunks.
    /// </summary>
    public bool TryCompact()
    {
        store.SettleUses();
        for (var sizeClass = 0; sizeClass < _classes.Count; sizeClass++)
        {
            if (slabs.FreeChunks(sizeClass) >= 2 * _classes.ChunksPerPage(sizeClass))
            {
                EmptyPage(sizeClass, slabs.SparsestPage(sizeClass));
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// The bytes that the shard would still hold after evicting all entries within <paramref name="reach"/>. Assumes that protected entries
    /// do not exceed their share of the budget.
    /// </summary>
    public long UnevictableBytes(Reach reach)
    {
        var (pages, entries) = (0L, 0L);
        for (var sizeClass = 0; sizeClass <= _classes.LargeClass; sizeClass++)
        {
            var count = 0L;
            for (var segment = Segment.Pinned; segment <= Segment.ProtectedTombstones; segment++)
            {
                count += segment == Segment.Presumed && reach >= Reach.Presumed ? 0 : lists.Count(sizeClass, segment);
            }

            entries += count;
            if (sizeClass < _classes.LargeClass)
            {
                pages += (count + _classes.ChunksPerPage(sizeClass) - 1) / _classes.ChunksPerPage(sizeClass);
            }
        }

        // Estimate how far the index would shrink, or use its actual size if nothing can be evicted. The eviction policy's tables count in
        // full, because only an empty shard frees them.
        pages += policy.PageCount + (entries == index.Count ? index.PageCount : index.PageCountWith(entries));
        var largeBytes = counters.UnevictableLargeBytes - (reach >= Reach.Presumed ? counters.PresumedLargeBytes : 0);
        var borrowedBytes = Math.Max(0, counters.ProtectedTombstoneBytes - _tombstoneLimit);
        return entries == 0 ? 0 : (pages * _classes.PageBytes) + largeBytes - borrowedBytes;
    }

    public void DropTombstonesOverLimit()
    {
        // One large value can push usage over the threshold while millions of tombstones exceed the limit. Bound the work of that write.
        // The remaining excess tombstones are dropped when their memory is needed.
        for (var dropped = 0; HasBorrowingTombstones && dropped < MostDroppedAtOnce && IsCrowded; dropped++)
        {
            store.Departures.Evict(_victims.TombstoneOverLimit(_tombstoneLimit));
        }
    }

    /// <summary>
    /// Whether eviction is off and any shard has excess tombstones. Admission counts their memory as free, so that memory must be reclaimed
    /// before this shard removes anything else.
    /// </summary>
    private bool AreOthersBorrowing() =>
        !_mayEvict && Array.Exists(state.Shards, static shard => shard.Store.Evictor.HasBorrowingTombstones);

    /// <summary>Drops up to a page's worth of the tombstones that exceed the limit. Returns false if the limit is not exceeded.</summary>
    private bool TryDropBorrowingTombstones()
    {
        if (!HasBorrowingTombstones)
        {
            return false;
        }

        for (var goal = Math.Max(_tombstoneLimit, counters.TombstoneBytes - _classes.PageBytes); counters.TombstoneBytes > goal; )
        {
            store.Departures.Evict(_victims.TombstoneOverLimit(_tombstoneLimit));
        }

        TryCompact();
        return true;
    }

    /// <summary>
    /// Finds the class that should give up a page to <paramref name="sizeClass"/>. The first choice is a class with a page's worth of free
    /// chunks. The second is the class with the oldest entries, if they are clearly older and the eviction policy values them less. The
    /// third is a class with long-idle entries (see <c>FindStaleClass</c>). If there is no such class, the search is skipped for up to a
    /// page's worth of evictions.
    /// </summary>
    private int OlderClass(int sizeClass, out bool isStale)
    {
        isStale = false;
        ref var until = ref _untilAsked[sizeClass];
        var taker = _victims.Pushed(sizeClass);
        if (until.Evictions > 0 && store.AgeOf(taker) >= until.Age)
        {
            until.Evictions--;
            return NoClass;
        }

        var giver = FindGiver(sizeClass, taker);
        if (giver == NoClass)
        {
            giver = FindStaleClass(sizeClass);
            isStale = giver != NoClass;
        }

        until = (giver == NoClass ? _classes.ChunksPerPage(sizeClass) - 1 : 0, store.AgeOf(taker) / YoungerByFactor);
        return giver;
    }

    /// <summary>
    /// Finds a class with a page's worth of free chunks, or else the class with the oldest value that should be evicted before the entry
    /// <paramref name="taker"/>. If that handle is 0, any value qualifies.
    /// </summary>
    private int FindGiver(int spared, uint taker)
    {
        var (giver, age) = (NoClass, taker == 0 ? -1L : store.AgeOf(taker) + (store.AgeOf(taker) / OlderByQuarter));
        for (var other = 0; other <= _classes.LargeClass; other++)
        {
            if (other < _classes.LargeClass && slabs.HasPageToSpare(other))
            {
                return other;
            }

            var eldest = other == spared ? 0 : _victims.Eldest(other);
            if (eldest != 0 && store.AgeOf(eldest) > age && (taker == 0 || _victims.IsWorthLess(eldest, taker)))
            {
                (giver, age) = (other, store.AgeOf(eldest));
            }
        }

        return giver;
    }

    /// <summary>
    /// Finds the other class whose least recently used value has been idle the longest. That value must exceed the policy's idle limit for
    /// the class <paramref name="taker"/>, and be twice as old as the taker's next victim. This check is needed because frequency counts
    /// decay too slowly to show that the workload has moved to another size.
    /// </summary>
    private int FindStaleClass(int taker)
    {
        var ownAge = (long)store.AgeOf(_victims.Eldest(taker));
        var (giver, age) = (NoClass, Math.Max(ShardEntries.AgeAfter(policy.StaleAfter(taker)), YoungerByFactor * ownAge));
        for (var other = 0; other <= _classes.LargeClass && age < uint.MaxValue; other++)
        {
            if (other != taker && _victims.LeastRecent(other) is var oldest and not 0 && store.AgeOf(oldest) > age)
            {
                (giver, age) = (other, store.AgeOf(oldest));
            }
        }

        return giver;
    }

    /// <summary>Evicts the least recently used values of the class, whatever their frequency, until the class can give up a page.</summary>
    private void GiveStalePageOf(int sizeClass)
    {
        var (pages, minimumAge) = (slabs.PageCount, store.AgeOf(_victims.LeastRecent(sizeClass)) / YoungerByFactor);
        while (_victims.LeastRecent(sizeClass) is var oldest and not 0 && store.AgeOf(oldest) >= minimumAge)
        {
            _victims.Evict(oldest);
            if (sizeClass == _classes.LargeClass || slabs.PageCount < pages)
            {
                return;
            }

            if (slabs.HasPageToSpare(sizeClass))
            {
                EmptyPage(sizeClass, slabs.SparsestPage(sizeClass));
                return;
            }
        }
    }

    /// <summary>Frees a page of the class. Returns false if evicting only the oldest entries of the class did not free a page.</summary>
    private bool GivePageOf(int sizeClass, uint taker = 0) =>
        sizeClass < _classes.LargeClass && slabs.HasPageToSpare(sizeClass)
            ? EmptyPage(sizeClass, slabs.SparsestPage(sizeClass))
            : GivePageWith(_victims.Eldest(sizeClass), taker);

    private bool GivePageWith(uint handle, uint taker = 0)
    {
        if (!store.IsLarge(handle))
        {
            return EmptyPage(lists.SizeClassOf(handle), _memory.PageOf(handle), store.AgeOf(handle) / YoungerByFactor, taker);
        }

        _victims.Evict(handle);
        return true;
    }

    /// <summary>
    /// Frees a page: evicts entries of its class until the page's remaining entries fit into other pages, and moves them there. Returns
    /// false if the eviction stopped because the class's remaining values are younger than <paramref name="minimumAge"/>, or are
    /// used more often than the entry <paramref name="taker"/>, for which the page is meant.
    /// </summary>
    private bool EmptyPage(int sizeClass, int page, uint minimumAge = 0, uint taker = 0)
    {
        slabs.StartLeaving(page);
        while (slabs.FreeChunks(sizeClass) < _memory.Info(page).Live)
        {
            if (_victims.HasValue(sizeClass) && IsSpared(_victims.Eldest(sizeClass), minimumAge, taker))
            {
                slabs.StopLeaving(page);
                return false;
            }

            var pages = slabs.PageCount;
            var victim = _victims.HasValue(sizeClass) ? _victims.Choose(sizeClass) : _victims.Tombstone(sizeClass);
            if (victim != 0)
            {
                _victims.Evict(victim);
            }

            if (victim == 0 || slabs.PageCount < pages)
            {
                // If there is no victim, only pinned and protected entries are left, and they do not fit into other pages. Otherwise the
                // evictions have returned another page of the class to the pool, so this page need not be freed.
                slabs.StopLeaving(page);
                return true;
            }
        }

        ref var info = ref _memory.Info(page);
        for (var unit = info.FirstUnused - info.ChunkUnits; unit >= 0; unit -= info.ChunkUnits)
        {
            var handle = _memory.HandleOf(page, unit);
            if (!_memory.Header(handle).Shape.IsFree)
            {
                Move(handle, sizeClass);
            }
        }

        slabs.GivePage(page);
        return true;
    }

    private bool IsSpared(uint handle, uint minimumAge, uint taker) =>
        store.AgeOf(handle) < minimumAge || (taker != 0 && !_victims.IsWorthLess(handle, taker));

    private void Move(uint source, int sizeClass)
    {
        var target = slabs.TryAllocate(sizeClass);
        Invariants.Assert(target != 0, "A page is emptied only when the other pages of its class have room for its entries.");
        _memory.Chunk(source)[.._memory.Header(source).Shape.TotalBytes].CopyTo(_memory.Chunk(target));
        lists.Relocate(target, sizeClass);
        index.Replace(index.HashOf(target), source, target);
        state.Due.Lower(_memory.PageOf(target), _memory.Info(_memory.PageOf(source)).EarliestDue);
        slabs.Free(source);
    }
}
