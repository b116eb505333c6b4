using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using DistCache.Guarding;

namespace DistCache.Hosting;

/// <summary>
/// The order in which the nodes of an exiting process save what they can. The exiting thread only starts the steps and waits through an
/// <see cref="ExitWatch"/>, so no peer, disk or logger can block it. See docs/decisions/0058.
/// </summary>
[SuppressMessage("Design", "CA1001:Types that own disposable fields should be disposable", Justification = "It ends with the process.")]
internal sealed class ExitSequence(ExitWatch watch)
{
    /// <summary>The time for a step that normally takes milliseconds, on a busy machine.</summary>
    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(1);

    /// <summary>The time for sending an announcement whose replies may never come.</summary>
    private static readonly TimeSpan SendTime = TimeSpan.FromMilliseconds(100);

    /// <summary>The console logger writes on a background thread, which the exit would cut off.</summary>
    private static readonly TimeSpan LogTime = TimeSpan.FromMilliseconds(100);

    private readonly CancellationTokenSource _givingUp = new();
    private Task _firstSyncs = Task.CompletedTask;
    private ExitObstacle? _obstacle;
    private long? _loggedAt;

    /// <summary>Syncs the logs, and hands off the entries. A disk that hangs does not delay the start of the handoff.</summary>
    public void Begin(NodeExit[] nodes)
    {
        var mayLog = Array.Exists(nodes, static node => node.MayLog);
        _firstSyncs = Task.WhenAll(Array.ConvertAll(nodes, static node => node.SyncAsync()));
        var warned = Task.WhenAll(Array.ConvertAll(nodes, static node => node.Warnings.WarnIfOnlyDeadServersAsync()));
        var startedAt = Stopwatch.GetTimestamp();
        var leaves = Array.ConvertAll(nodes, node => node.LeaveAsync(_givingUp.Token));
        _obstacle = Wait(Task.WhenAll([_firstSyncs, .. leaves]), nodes);
        if (_obstacle is { } obstacle)
        {
            NodeExit[] unfinished = [.. nodes.Where((_, index) => !leaves[index].IsCompleted)];
            _givingUp.CancelAsync().Forget();
            if (obstacle == ExitObstacle.NoProgress)
            {
                // The nodes still work, so they can ask the owners which entries are really lost.
                watch.WaitAtMost(StepTime, Task.WhenAll(leaves));
            }

            var elapsed = Stopwatch.GetElapsedTime(startedAt);
            warned = Task.WhenAll([warned, .. unfinished.Select(node => node.Warnings.WarnOfLeaveAsync(obstacle, elapsed))]);
        }

        watch.WaitAtMost(StepTime, warned);
        _loggedAt = mayLog ? Stopwatch.GetTimestamp() : null;
    }

    /// <summary>Syncs what the application's exit handlers have written, and tells the members that the nodes have left.</summary>
    public void Finish(NodeExit[] nodes)
    {
        watch.Resume();
        Save(nodes);
        var announced = Task.WhenAll(Array.ConvertAll(nodes, static node => node.AnnounceAsync()));
        watch.WaitAtMost(_obstacle is null ? StepTime : SendTime, announced);
        if (_loggedAt is { } loggedAt)
        {
            watch.Sleep(LogTime - Stopwatch.GetElapsedTime(loggedAt));
        }
    }

    private void Save(NodeExit[] nodes)
    {
        var saves = Array.ConvertAll(nodes, static node => node.SaveAsync());
        var saved = Task.WhenAll(saves);

        // If the first sync is still stuck, the exit has given up on it already.
        if ((_firstSyncs.IsCompleted ? Wait(saved, nodes) : _obstacle) is not { } obstacle)
        {
            return;
        }

        watch.WaitBeforeWarning(StepTime, saved);
        if (nodes.Where((_, index) => !saves[index].IsCompleted).ToArray() is [_, ..] unsaved)
        {
            watch.WaitAtMost(StepTime, Task.WhenAll(unsaved.Select(node => node.Warnings.WarnOfSaveAsync(obstacle))));
            _loggedAt = Stopwatch.GetTimestamp();
        }
    }

    private ExitObstacle? Wait(Task work, NodeExit[] nodes) =>
        watch.Wait(work, nodes.Select(static node => node.ReadTimeout()).DefaultIfEmpty().Max(), () =>
            nodes.Sum(static node => node.Progress)
        );
}
