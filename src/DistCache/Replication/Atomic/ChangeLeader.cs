using System.Text;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Replication;

/// <summary>A change that waits for its turn, and then for its reply.</summary>
internal sealed class PendingChange(ChangeRequest request) : TaskCompletionSource<ChangeReply>
{
    public ChangeRequest Request { get; } = request;

    /// <summary>What the last attempt came to. It is passed on when the attempt has succeeded.</summary>
    public ChangeReply? Reply { get; set; }
}

/// <summary>
/// Leads changes of the keys that this node owns, one batch for each key at a time: see <see cref="ChangeRound"/>. Those that arrive meanwhile are the next batch,
/// so a hot counter costs no more copies than a cold one.
/// </summary>
internal sealed class ChangeLeader(
    Func<IReadOnlyList<PendingChange>, ChangeRound> roundOf,
    RoutingManager routingManager,
    RunningWrites runningWrites
)
{
    private readonly Lock _lock = new();
    private readonly RecentVersions<Task<ChangeReply>> _recent = new();

    /// <summary>The keys of which a batch runs, with the changes that wait for it to end.</summary>
    private readonly Dictionary<string, List<PendingChange>> _waiting = [];

    /// <summary>Makes a change for a caller on another node, once. A request that arrives again gets the same reply.</summary>
    /// <param name="request">The change.</param>
    /// <param name="isOpen">This node has joined. If not it refuses, and does so again later: the sender has asked another node since.</param>
    public async ValueTask<PeerReply> HandleAsync(ChangeRequest request, bool isOpen)
    {
        var change = new PendingChange(request);
        var first = _recent.GetOrAdd(request.Id, change.Task);
        if (ReferenceEquals(first, change.Task))
        {
            if (isOpen)
            {
                return await RunAsync(change).ConfigureAwait(false);
            }

            change.SetResult(new ChangeReply(ChangeOutcome.NotMine, routingManager.Current.SlotMap.Hash));
        }

        // A task of its own: of several callers that wait for one task, only one continues on the thread that completes it.
        return await (await Task.WhenAny(first).ConfigureAwait(false)).ConfigureAwait(false);
    }

    /// <summary>Makes a change for a caller on this node.</summary>
    public Task<ChangeReply> RunAsync(ChangeRequest request) => RunAsync(new PendingChange(request));

    private Task<ChangeReply> RunAsync(PendingChange change)
    {
        var key = Encoding.Latin1.GetString(change.Request.Key.Span);
        lock (_lock)
        {
            if (_waiting.TryGetValue(key, out var waiting))
            {
                waiting.Add(change);
                return change.Task;
            }

            _waiting.Add(key, []);
        }

        _ = RunAllAsync(key, [change]);
        return change.Task;
    }

    private async Task RunAllAsync(string key, List<PendingChange> batch)
    {
        runningWrites.Begin();
        while (batch.Count > 0)
        {
            var round = roundOf(batch).RunAsync();
            await round.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            var done = batch;
            lock (_lock)
            {
                (batch, _waiting[key]) = (_waiting[key], []);
                if (batch.Count == 0)
                {
                    _waiting.Remove(key);
                    runningWrites.End();
                }
            }

            foreach (var change in done)
            {
                _ =
                    round.Exception is { } failure ? change.TrySetException(failure.InnerExceptions)
                    : round.IsCanceled ? change.TrySetCanceled()
                    : change.TrySetResult(change.Reply!);
            }
        }
    }
}
