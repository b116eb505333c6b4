using System.Runtime.CompilerServices;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// A shard's hash table from keys to handles. <see cref="LinearHash"/> decides which bucket, of one cache line, a key belongs to. The table
/// grows and shrinks by one bucket at a time, so no caller waits for a full rehash. Shards start with different numbers of base buckets, so
/// they do not all double at the same load, and the memory per entry stays even. The shard's lock guards the index.
/// </summary>
/// <remarks>
/// Hashes are not stored, which saves 4 bytes per entry. So a split computes them again from the keys, which costs about ten cache misses
/// for every eight insertions. The slot's tag is stored in one byte: a transfer of one slot then reads 1/256 of the entries.
/// </remarks>
internal sealed class KeyIndex(PagePool pool, int shard, KeyHash hash, int baseBuckets)
{
    /// <summary>
    /// One bucket is split when the average number of entries per bucket exceeds this. Two buckets are joined when the average falls below
    /// <c>JoinLoad</c>.
    /// </summary>
    private const int SplitLoad = 8;
    private const int JoinLoad = 2;

    /// <summary>
    /// The maximum number of buckets that a lock-free read follows. While a writer modifies a chain, the chain may be circular.
    /// </summary>
    private const int MaximumGlances = 8;

    private readonly PageMemory _memory = pool.Memory;
    private readonly BucketChains _chains = new(pool, shard);
    private readonly List<uint> _moved = [];
    private LinearHash _layout = new(baseBuckets, 0, 0);

    public int Count { get; private set; }

    /// <summary>The end of a scan. A position is the base bucket, followed by the 32 bits of <see cref="LinearHash.PositionOf"/>.</summary>
    public ulong EndPosition => (ulong)baseBuckets << 32;

    /// <summary>The number of pages that the index takes.</summary>
    public int PageCount => _chains.PageCount;

    /// <summary>An estimate of <see cref="PageCount"/> after all but this many entries have been removed. Overflow pages stay.</summary>
    public int PageCountWith(long entries) =>
        PageCount - (int)Math.Max(0, ((_chains.Capacity - (entries / JoinLoad)) / _chains.BucketsPerPage) - 1);

    /// <summary>The handle of the key's entry; 0 if there is none.</summary>
    public uint Find(ulong keyHash, ReadOnlySpan<byte> key)
    {
        if (Count == 0)
        {
            return 0;
        }

        var tag = HashBits.Tag(keyHash);
        ref var bucket = ref _chains.Primary(_layout.BucketOf(keyHash));
        while (true)
        {
            var matches = bucket.Match(tag);
            while (matches != 0)
            {
                var handle = bucket.Handles[Bucket.Next(ref matches)];
                if (handle != 0 && KeyOf(handle).SequenceEqual(key))
                {
                    return handle;
                }
            }

            if (bucket.Overflow == 0)
            {
                return 0;
            }

            bucket = ref _chains.Overflow(bucket.Overflow);
        }
    }

    /// <summary>
    /// Like <see cref="Find"/>, but lock-free, and also returns the entry's layout and bytes. Returns false if the index could not be read.
    /// The result is valid only if the shard's sequence number is unchanged afterwards.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool TryGlance(ulong keyHash, ReadOnlySpan<byte> key, out uint handle, out EntryLayout shape, out ReadOnlySpan<byte> entry)
    {
        Unsafe.SkipInit(out shape);
        entry = default;
        handle = 0;
        var tag = HashBits.Tag(keyHash);
        ref readonly var bucket = ref _chains.Glance(_layout.BucketOf(keyHash));
        for (var glances = 0; !Unsafe.IsNullRef(in bucket) && glances < MaximumGlances; glances++)
        {
            var matches = bucket.Match(tag);
            while (matches != 0)
            {
                var candidate = bucket.Handles[Bucket.Next(ref matches)];
                if (candidate == 0)
                {
                    continue;
                }

                if (!_memory.TryGlance(candidate, out shape, out entry))
                {
                    return false;
                }

                if (shape.KeyIn(entry).SequenceEqual(key))
                {
                    handle = candidate;
                    return true;
                }
            }

            if (bucket.Overflow == 0)
            {
                return true;
            }

            bucket = ref _chains.GlanceOverflow(bucket.Overflow);
        }

        return false;
    }

    /// <summary>Prefetches the bucket of a hash. Needs no lock: a stale bucket is harmless.</summary>
    public void PrefetchBucket(ulong keyHash) => PageMemory.Prefetch(in _chains.Glance(_layout.BucketOf(keyHash)));

    /// <summary>Prefetches the entries that may have this hash, and the overflow bucket.</summary>
    public void PrefetchEntries(ulong keyHash)
    {
        if (Count == 0)
        {
            return;
        }

        ref var bucket = ref _chains.Primary(_layout.BucketOf(keyHash));
        for (var matches = bucket.Match(HashBits.Tag(keyHash)); matches != 0; )
        {
            _memory.PrefetchWithKey(bucket.Handles[Bucket.Next(ref matches)]);
        }

        if (bucket.Overflow != 0)
        {
            PageMemory.Prefetch(in _chains.Overflow(bucket.Overflow));
        }
    }

    public ReadOnlySpan<byte> KeyOf(uint handle) => _memory.Header(handle).Shape.KeyIn(_memory.Chunk(handle));

    public ulong HashOf(uint handle) => hash.Compute(KeyOf(handle));

    /// <summary>Adds an entry with a new key. Returns false, and adds nothing, if that needs a page and the pool has none.</summary>
    public bool TryInsert(ulong keyHash, Slot slot, uint handle)
    {
        if (
            (_chains.Capacity == 0 && !_chains.TryAddPage())
            || !_chains.TryAdd(_layout.BucketOf(keyHash), handle, HashBits.Tag(keyHash), SlotTag(slot))
        )
        {
            return false;
        }

        Count++;
        return true;
    }

    /// <summary>Ensures that the next <see cref="TryInsert"/> of this hash needs no page; false if the pool has none.</summary>
    public bool TryReserve(ulong keyHash) => _chains.Capacity == 0 ? _chains.TryAddPage() : _chains.TryReserve(_layout.BucketOf(keyHash));

    /// <summary>Splits one bucket if the load requires it; false if that needs a page and the pool has none.</summary>
    public bool TryGrow()
    {
        if (Count <= (long)SplitLoad * _layout.BucketCount)
        {
            return true;
        }

        if (_layout.BucketCount == _chains.Capacity && !_chains.TryAddPage())
        {
            return false;
        }

        // The two chains never need more overflow buckets than the original had, so this needs no page.
        _layout = _layout.Split(out var source, out var target);
        _chains.Primary(target) = default;
        Redistribute(source);
        _chains.GiveUnusedOverflowPages();
        return true;
    }

    public void Replace(ulong keyHash, uint handle, uint target)
    {
        ref var bucket = ref _chains.Find(_layout.BucketOf(keyHash), handle, out var place);
        bucket.Handles[place] = target;
    }

    /// <summary>Whether the handle is still that of an entry with this hash. Reads no entry.</summary>
    public bool Contains(ulong keyHash, uint handle) => Count > 0 && _chains.Contains(_layout.BucketOf(keyHash), handle);

    public void Remove(ulong keyHash, uint handle)
    {
        _chains.Remove(_layout.BucketOf(keyHash), handle);
        Count--;
        Shrink();
    }

    /// <summary>
    /// Finds the entries of the bucket at a scan position that may belong to <paramref name="slots"/>, or all entries if that set is null.
    /// Returns the position of the next bucket.
    /// </summary>
    public ulong Read(ulong position, SlotSet? slots, List<uint> handles)
    {
        handles.Clear();
        if (Count == 0)
        {
            return EndPosition;
        }

        _chains.Read(_layout.BucketAt((int)(position >> 32), (uint)position, out var end), slots, handles);
        return (position >> 32 << 32) + end;
    }

    /// <summary>
    /// Prefetches the next buckets of a scan, and the entries that <see cref="Read"/> will find there. Both lie at random addresses, so a
    /// scan would otherwise wait for the memory once for each of them.
    /// </summary>
    public void PrefetchScan(ulong position, int buckets, SlotSet slots, List<uint> scratch)
    {
        Span<int> numbers = stackalloc int[buckets];
        var found = 0;
        for (; Count > 0 && found < buckets && position < EndPosition; found++)
        {
            numbers[found] = _layout.BucketAt((int)(position >> 32), (uint)position, out var end);
            PageMemory.Prefetch(in _chains.Primary(numbers[found]));
            position = (position >> 32 << 32) + end;
        }

        scratch.Clear();
        foreach (var number in numbers[..found])
        {
            _chains.Read(number, slots, scratch);
        }

        foreach (var handle in scratch)
        {
            _memory.PrefetchWithKey(handle);
        }
    }

    /// <summary>The entry's place in a scan, which stays the same when the index grows or shrinks.</summary>
    public ulong PositionOf(uint handle)
    {
        var keyHash = HashOf(handle);
        return ((ulong)HashBits.BaseBucket(keyHash, baseBuckets) << 32) | LinearHash.PositionOf(keyHash);
    }

    private static byte SlotTag(Slot slot) => (byte)(slot.Number >> 6);

    /// <summary>Joins two buckets if their entries fit into one. Clears the index when it is empty.</summary>
    private void Shrink()
    {
        if (Count == 0)
        {
            _chains.Clear();
            _layout = new LinearHash(baseBuckets, 0, 0);
            return;
        }

        if (Count >= (long)JoinLoad * _layout.BucketCount || _layout.BucketCount == baseBuckets)
        {
            return;
        }

        var joined = _layout.Join(out var source, out var target);
        if (
            _chains.Primary(source).Count + _chains.Primary(target).Count > Bucket.Capacity
            || _chains.Primary(source).Overflow != 0
            || _chains.Primary(target).Overflow != 0
        )
        {
            return;
        }

        _layout = joined;
        Redistribute(source);
        if (_layout.BucketCount <= _chains.Capacity - _chains.BucketsPerPage)
        {
            _chains.GiveLastPage();
        }
    }

    /// <summary>Puts the entries of a bucket where they belong after a split or join.</summary>
    private void Redistribute(int number)
    {
        _moved.Clear();
        _chains.Read(number, slots: null, _moved);
        _chains.Empty(number);
        Count -= _moved.Count;
        foreach (var handle in _moved)
        {
            _memory.PrefetchWithKey(handle);
        }

        foreach (var handle in _moved)
        {
            if (!TryInsert(HashOf(handle), _memory.Header(handle).Shape.Slot, handle))
            {
                throw new InvalidOperationException("The entries of a bucket did not fit after a split or join.");
            }
        }
    }
}
