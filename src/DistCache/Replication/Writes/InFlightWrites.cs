using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// The writes of this node's callers that another request may overtake, because a coordinator makes the copies: above all large values. A read of the same key waits
/// for them, so that a caller sees what its process has begun to write, whether it has awaited the write or not. All other writes go to the primary over the connection
/// that the read uses too, and so arrive before it.
/// </summary>
internal sealed class InFlightWrites(TimeProvider time)
{
    /// <summary>The end of the latest write for each hash of a key. A read may wait in vain if two keys have the same hash, which does no harm.</summary>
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

    /// <summary>Completes when the latest write of this key has ended, in whatever way. Null if none is under way, which costs one look at the count.</summary>
    public Task? EndOf(ReadOnlySpan<byte> key) =>
        Volatile.Read(ref _count) > 0 && _ends.TryGetValue(StableHash.Compute(key), out var end) ? time.Rejoin(end.Task) : null;
}
