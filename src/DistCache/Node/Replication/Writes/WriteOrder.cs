using DistCache.Entries;
using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// Orders the writes of this node's callers after a cancelled atomic operation. An operation gets its version only when the leader applies
/// it, so an operation that is still in flight would overwrite a later write. The next writes of the key therefore wait until the operation
/// is answered or is past its deadline, and then begin in the order of their calls. They wait in the same way behind a write that waits for
/// a disk tier or for the <see cref="WriteWindow"/>: see <see cref="BackPressure"/>.
/// </summary>
internal sealed class WriteOrder
{
    private readonly Lock _lock = new();

    /// <summary>The completion of the last turn, by hash of the key. A hash collision only makes a write wait unnecessarily.</summary>
    private readonly Dictionary<ulong, TaskCompletionSource> _lastTurns = [];
    private volatile bool _isEmpty = true;

    /// <summary>Whether a write of this key must begin with <see cref="BeginInTurnAsync"/>. Nearly always this only reads a flag.</summary>
    public bool MustWait(ReadOnlySpan<byte> key)
    {
        if (_isEmpty)
        {
            return false;
        }

        lock (_lock)
        {
            return _lastTurns.ContainsKey(StableHash.Compute(key));
        }
    }

    /// <summary>Makes later writes of the key wait for an atomic operation whose caller has cancelled, or for capacity.</summary>
    public void HoldUntil(ReadOnlySpan<byte> key, Task change) => TakeTurnAsync(StableHash.Compute(key), () => change).Forget();

    /// <summary>
    /// Begins a write when it is its turn, and returns its result. The next write begins without waiting for that result.
    /// </summary>
    public async Task<T> BeginInTurnAsync<T>(ReadOnlyMemory<byte> key, Func<Task<T>> begin)
    {
        Task<T>? write = null;
        await TakeTurnAsync(StableHash.Compute(key.Span), () =>
            {
                write = begin();
                return Task.CompletedTask;
            })
            .ConfigureAwait(false);
        return await write!.ConfigureAwait(false);
    }

    /// <summary>
    /// Completes when the writes that wait now, on any key, have begun, and no atomic operation that was cancelled can get a version any
    /// more.
    /// </summary>
    public Task WaitForAllAsync()
    {
        lock (_lock)
        {
            return Task.WhenAll(_lastTurns.Values.Select(static turn => turn.Task)).ForOneWaiter();
        }
    }

    private async Task TakeTurnAsync(ulong hash, Func<Task> act)
    {
        var turn = new TaskCompletionSource();
        TaskCompletionSource? previous;
        lock (_lock)
        {
            previous = _lastTurns.GetValueOrDefault(hash);
            (_lastTurns[hash], _isEmpty) = (turn, false);
        }

        try
        {
            await (previous?.Task ?? Task.CompletedTask).ConfigureAwait(false);
            await act().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            lock (_lock)
            {
                if (_lastTurns[hash] == turn)
                {
                    _lastTurns.Remove(hash);
                    _isEmpty = _lastTurns.Count == 0;
                }
            }

            turn.SetResult();
        }
    }
}
