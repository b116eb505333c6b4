using System.Runtime.InteropServices;
using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// A shard's lock with a sequence number, so that readers can work without the lock (a sequence lock; Lameter, "Effective Synchronization
/// on Linux/NUMA Systems", 2005). The number is odd while a writer changes index, entries or pages, and higher afterwards. A read that
/// begins and ends under the same even number saw one consistent state. The recency lists are not part of that state.
/// </summary>
/// <remarks>
/// These rules order reads without the lock, also on processors that reorder memory accesses (ARM). Any other data that such a read sees
/// may belong to another entry: the reader checks it against bounds before use, and discards it if the number has changed.
/// <list type="bullet">
/// <item>The number: the writer's last write releases it and the reader's first read acquires it. The writer makes it odd, then issues a
/// write barrier, then changes data. The reader issues a read barrier before it reads the number again. This also covers pages that moved
/// to another shard or back to the system: the number is raised before the pool's lock is taken.</item>
/// <item>The array of a page list, and the store's state: filled first, then published by one reference.</item>
/// <item>The highest opened handle: written under the pool's lock after the addresses were opened, with release and acquire.</item>
/// <item>Links of the recency lists: they change without the number. Readers only pass them to prefetch instructions, which fault at no
/// address.</item>
/// <item>The counts of recorded and of applied uses: release and acquire. Threads that share a stripe write with interlocked
/// operations.</item>
/// <item>A page's state and shard: one word, written last.</item>
/// </list>
/// </remarks>
internal sealed class SequenceLock
{
    private readonly Lock _lock = new();
    private OwnLine _sequence;
    private bool _isClosed;

    /// <summary>Takes the lock without raising the sequence number: for reading, or for updating the recency lists.</summary>
    public Scope Hold()
    {
        _lock.Enter();
        return new Scope(this, isChange: false);
    }

    /// <summary>Like <see cref="Hold"/>, but returns false instead of waiting; then the scope must not be disposed.</summary>
    public bool TryHold(out Scope scope)
    {
        var isHeld = _lock.TryEnter();
        scope = isHeld ? new Scope(this, isChange: false) : default;
        return isHeld;
    }

    /// <summary>Takes the lock and raises the sequence number: for modifying anything that a lock-free read can see.</summary>
    /// <exception cref="ObjectDisposedException">The shard is closed.</exception>
    public Scope Change()
    {
        _lock.Enter();
        if (_isClosed)
        {
            _lock.Exit();
            throw new ObjectDisposedException(typeof(EntryStore).FullName);
        }

        Invariants.Assert(
            (_sequence.Number & 1) == 0,
            "Changes of a shard do not nest, or readers would take the inner one for no change."
        );
        _sequence.Number++;
        Volatile.WriteBarrier();
        return new Scope(this, isChange: true);
    }

    /// <summary>Begins a lock-free read. Returns false while a writer is active, and always after <see cref="Close"/>.</summary>
    public bool TryLook(out uint sequence)
    {
        sequence = Volatile.Read(ref _sequence.Number);
        return (sequence & 1) == 0;
    }

    /// <summary>Ends a lock-free read. The data that was read is valid only if this method returns true.</summary>
    public bool IsUnchanged(uint since)
    {
        Volatile.ReadBarrier();
        return _sequence.Number == since;
    }

    /// <summary>Waits for the current writer. Afterwards <c>Change</c> throws and every lock-free read fails.</summary>
    public void Close()
    {
        lock (_lock)
        {
            _isClosed = true;
            _sequence.Number |= 1;
        }
    }

    public bool IsClosedLocked => _isClosed;

    /// <summary>This thread is within <see cref="Change"/>, so lock-free reads discard what they see.</summary>
    public bool IsChanging => _lock.IsHeldByCurrentThread && (_sequence.Number & 1) == 1;

    /// <summary>
    /// Gives the sequence number a cache line of its own, because every reader reads it. Otherwise each write to the lock, or to a
    /// neighbour on the heap, would invalidate the line in the readers' caches (false sharing).
    /// </summary>
    [StructLayout(LayoutKind.Explicit, Size = 3 * CacheLineBytes)]
    private struct OwnLine
    {
        private const int CacheLineBytes = 64;

        [FieldOffset(CacheLineBytes)]
        public uint Number;
    }

    /// <summary>The lock is held until this is disposed.</summary>
    public readonly ref struct Scope(SequenceLock owner, bool isChange)
    {
        public void Dispose()
        {
            if (isChange)
            {
                Volatile.Write(ref owner._sequence.Number, owner._sequence.Number + 1);
            }

            owner._lock.Exit();
        }
    }
}
