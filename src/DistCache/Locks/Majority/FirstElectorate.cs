using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Locks;

/// <summary>
/// Lets the renewing locks of a node that has just started wait for its first electorate, as a read waits for the join. Otherwise an
/// application that takes a lock at its start would end, and its next start would be refused for the same reason.
/// </summary>
internal sealed class FirstElectorate(NodeContext context, MajorityVotes votes, Founding founding)
{
    /// <summary>The time after the join until which calls wait. A server that is its only seed founds well before it.</summary>
    public static readonly TimeSpan Limit = FoundingRules.Patience + TimeSpan.FromSeconds(10);

    /// <summary>
    /// The limit while the refusal has a foreseeable end. A table of instances keeps the row of a crashed predecessor for over a minute,
    /// and a hold-off may follow.
    /// </summary>
    public static readonly TimeSpan ExtendedLimit = TimeSpan.FromSeconds(150);

    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(200);

    private readonly Lock _lock = new();
    private long? _joinedAt;
    private volatile bool _hasJoinedAlone;
    private Task? _wait;

    public void Join()
    {
        _hasJoinedAlone = context.Routing.Current.Others.IsEmpty;
        lock (_lock)
        {
            _joinedAt = context.Time.GetTimestamp();
        }
    }

    /// <summary>Completes when the electorate confirms locks, or when there is no point in waiting for that. All calls share one wait.</summary>
    public Task WaitAsync(CancellationToken cancellationToken)
    {
        TaskCompletionSource done;
        long joinedAt;
        lock (_lock)
        {
            if (_wait is not null || _joinedAt is null)
            {
                return ForCaller(_wait ?? Task.CompletedTask);
            }

            (done, joinedAt) = (new TaskCompletionSource(), _joinedAt.Value);
            _wait = done.Task;
        }

        context.Tasks.Run(nameof(FirstElectorate), () => PollAsync(joinedAt, done));
        if (context.Tasks.Stopping.IsCancellationRequested)
        {
            done.TrySetResult();
        }

        return ForCaller(done.Task);

        Task ForCaller(Task wait) => wait.IsCompleted ? wait : context.Time.Rejoin(wait.ForOneWaiter().WaitAsync(cancellationToken));
    }

    private async Task PollAsync(long joinedAt, TaskCompletionSource done)
    {
        try
        {
            while (
                context.Time.GetElapsedTime(joinedAt) < ExtendedLimit
                && IsWorthWaiting(await votes.ProbeAsync().ConfigureAwait(false), joinedAt)
            )
            {
                await context.Time.DelayAsync(Poll, context.Tasks.Stopping).ConfigureAwait(false);
            }
        }
        finally
        {
            done.TrySetResult();
        }
    }

    private bool IsWorthWaiting(Confirmation probed, long joinedAt)
    {
        var isYoung = context.Time.GetElapsedTime(joinedAt) < Limit;
        return probed switch
        {
            Confirmation.TooEarly => true,
            Confirmation.NoMajority => votes.Electorate is null && (isYoung || founding.WaitsForListedSeeds),

            // Nodes that began alone have voters as soon as they meet, but agree on the leader of a lock only after the settle window.
            _ => isYoung && _hasJoinedAlone && !context.Routing.Current.Waiting.IsEmpty,
        };
    }
}
