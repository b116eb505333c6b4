using System.Buffers;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// Writes entries that use pages of their own: takes all pages, fills them without a shard's lock, and then links the entry, which makes it
/// visible.
/// </summary>
/// <param name="time">The clock for expiration.</param>
internal sealed class LargeWriter(TimeProvider time)
{
    /// <summary>
    /// Only one writer at a time takes pages for a large entry, because two half-finished ones could starve each other. Lock order: this
    /// lock, a shard's lock, the pool's lock.
    /// </summary>
    private readonly Lock _gatherLock = new();

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Writes the entry unless this version or a later one is stored.</summary>
    /// <exception cref="InsufficientMemoryException">No memory could be freed within ten seconds.</exception>
    public ApplyOutcome Apply(
        StoreState memory, Shard shard, ulong keyHash, ReadOnlySpan<byte> key, Slot slot, in EntryInfo info, in ReadOnlySequence<byte> value,
        in ReplaceCondition condition, long totalBytes, out EntryVersion held)
    {
        if (shard.IsSuperseded(keyHash, key, info, condition, Now, out var outcome, out held))
        {
            return outcome;
        }

        using var pin = memory.Pool.Memory.Handle.Pin();
        var chain = default(PageChain);
        var isLinked = false;
        try
        {
            var room = new MemoryReclaimer(memory);
            var header = new EntryHeader(info, key.Length, (int)value.Length, slot);
            while (true)
            {
                if (TryGather(memory, room, shard, keyHash, key, info.Version, condition, totalBytes, ref chain))
                {
                    LargeEntries.Write(memory.Pool.Memory, chain.Head, header, info, key, value);
                    do
                    {
                        if (shard.TryApplyLarge(keyHash, key, slot, info, chain, condition, Now, out outcome, out held, out isLinked))
                        {
                            room.MakeForTablesOf(shard);
                            return outcome;
                        }
                    }
                    while (room.TryMake());
                }

                // Other large writes hold all the pages, and one of them may need just one more: return these pages before waiting.
                LargeEntries.Free(memory.Pool, chain.Head);
                chain = default;
                LetOthersGather();
                room.Wait();
                // From now on write alone until the entry is linked. Otherwise two writers could keep taking pages from each other in
                // lockstep.
                _gatherLock.Enter();
            }
        }
        finally
        {
            if (!isLinked)
            {
                LargeEntries.Free(memory.Pool, chain.Head);
            }

            LetOthersGather();
        }
    }

    private void LetOthersGather()
    {
        if (_gatherLock.IsHeldByCurrentThread)
        {
            _gatherLock.Exit();
        }
    }

    /// <summary>Takes the pages for a large entry and evicts other entries for them; false if nothing can be evicted now.</summary>
    private bool TryGather(
        StoreState memory, in MemoryReclaimer room, Shard shard, ulong keyHash, ReadOnlySpan<byte> key, EntryVersion version, in ReplaceCondition condition, long totalBytes, ref PageChain chain)
    {
        lock (_gatherLock)
        {
            while (!LargeEntries.TryExtend(memory.Pool, ref chain, totalBytes, shard.Number, memory.Classes.LargeClass))
            {
                // If the old and the new value do not both fit, remove the old one before other keys are evicted: it is about to be
                // replaced. Not a record: a read that misses it would get an older value from the database.
                if ((EntryKey.IsRecord(key) || !shard.TryDropLarge(keyHash, key, version, condition)) && !room.TryMake())
                {
                    return false;
                }
            }

            return true;
        }
    }
}
