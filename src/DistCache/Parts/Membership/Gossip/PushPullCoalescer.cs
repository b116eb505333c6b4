using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// Lets concurrent callers share one full exchange of member records (push/pull). Every request that finds a different slot map asks for an
/// exchange, and with many members each exchange is large.
/// </summary>
internal sealed class PushPullCoalescer(TimeProvider time, Func<PeerAddress, Task> exchange)
{
    /// <summary>
    /// For this long after an exchange, another exchange with the same address would bring nothing new, so callers return at once.
    /// </summary>
    public static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    private readonly Lock _lock = new();

    /// <summary>The running exchanges, with the callers that wait for each.</summary>
    private readonly Dictionary<PeerAddress, List<TaskCompletionSource>> _running = [];

    /// <summary>When the last exchange with an address ended. Entries older than <see cref="Pause"/> are removed.</summary>
    private readonly Dictionary<PeerAddress, long> _endedAt = [];

    /// <summary>
    /// Exchanges all member records with the node at this address, or waits for the exchange that is running. Returns at once within
    /// <see cref="Pause"/> after the last exchange.
    /// </summary>
    public async ValueTask ExchangeAsync(PeerAddress address, CancellationToken cancellationToken)
    {
        TaskCompletionSource? mine = null;
        lock (_lock)
        {
            // Each caller gets its own task. If several callers awaited the same task, all but the first would continue on another thread,
            // which the simulation cannot replay.
            if (_running.TryGetValue(address, out var others))
            {
                mine = new TaskCompletionSource();
                others.Add(mine);
            }
            else if (_endedAt.TryGetValue(address, out var at) && time.GetElapsedTime(at) < Pause)
            {
                return;
            }
            else
            {
                _running.Add(address, []);
            }
        }

        if (mine is not null)
        {
            await mine.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
            return;
        }

        try
        {
            await exchange(address).ConfigureAwait(false);
        }
        finally
        {
            // Each waiter continues in its own work item, so that a waiter that blocks delays no other caller.
            End(address).ForEach(waiter => ThreadPoolHop.Run(time, waiter.SetResult));
        }
    }

    /// <summary>Ends the exchange and returns the callers that waited for it.</summary>
    private List<TaskCompletionSource> End(PeerAddress address)
    {
        lock (_lock)
        {
            foreach (var (other, _) in _endedAt.Where(ended => time.GetElapsedTime(ended.Value) >= Pause))
            {
                _endedAt.Remove(other);
            }

            _endedAt[address] = time.GetTimestamp();
            _running.Remove(address, out var waiting);
            return waiting!;
        }
    }
}
