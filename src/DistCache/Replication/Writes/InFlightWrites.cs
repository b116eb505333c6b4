using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// The writes of this node's callers that a read could overtake, because a coordinator makes the copies. These are mostly large values. A
/// read of the same key waits for such a write, so that a caller sees what its process has begun to write, even without awaiting the write.
/// All other writes go to the primary over the same connection as the read, and so arrive before the read.
/// </summary>
internal sealed class InFlightWrites(TimeProvider time)
{
    /// <summary>The completion of the latest write, by hash of the key. A hash collision only makes a read wait unnecessarily.</summary>
    private readonly ConcurrentDictionary<ulong, TaskCompletionSource> _ends = new();
    private int _count;

    /// <summary>Registers a write. Call <see cref="End"/> with the result when it has ended.</summary>
    public TaskCompletionSource Begin(ReadOnlySpan<byte> key)
    {
        var end = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _ends[StableHash.Compute(key)] = end;
        Interlocked.Increment(ref _count);
        return end;
    }

    public void End(ReadOnlySpan<byte> key, TaskCompletionSource end)
    {
        _ends.TryRemove(new(StableHash.Compute(key), end));
        Interlocked.Decrement(ref _count);
        end.SetResult();
    }

    /// <summary>
    /// Completes when the latest write of this key has ended, successfully or not. Null if no write of the key is in flight. While there
    /// are no such writes at all, this only reads a counter.
    /// </summary>
    public Task? EndOf(ReadOnlySpan<byte> key) =>
        Volatile.Read(ref _count) > 0 && _ends.TryGetValue(StableHash.Compute(key), out var end) ? time.Rejoin(end.Task) : null;
}
