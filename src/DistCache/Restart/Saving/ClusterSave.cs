using DistCache.Entries;
using DistCache.Persistence;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Restart;

/// <summary>Makes all members write a snapshot, for a backup or before a planned stop of the whole cluster.</summary>
internal sealed class ClusterSave(
    RoutingManager routingManager,
    PeerClient peerClient,
    DiskLog log,
    FileLoader loader,
    HybridClock clock,
    TimeProvider time
)
{
    public static readonly SaveReply NoFolder = new(IsDone: false, "Persistence.Folder is not set.");

    /// <summary>How long nodes that stop after a save keep their entries.</summary>
    private static readonly TimeSpan KeepTime = TimeSpan.FromMinutes(10);

    /// <summary>A save fails if a member does not answer for this long. A member that is writing all its entries may be busy.</summary>
    private static readonly TimeSpan SaveReplyTimeout = TimeSpan.FromSeconds(10);

    /// <summary>How long a save waits for saved files of this node that are about to be loaded.</summary>
    private static readonly TimeSpan LoadTimeout = StartBarrier.ReadTimeout;

    private readonly Lock _saveLock = new();
    private ulong _saveNumber;
    private Task<string?>? _save;
    private long _savedAt;

    /// <summary>
    /// All nodes are about to stop: this one keeps its entries on disk, instead of handing them over to others that stop as well.
    /// </summary>
    public bool KeepsEntries =>
        _save is { IsCompletedSuccessfully: true, Result: null }
        && log is { Problem: null, Stall: null }
        && time.GetElapsedTime(_savedAt) < KeepTime;

    /// <summary>
    /// Writes the entries of all members to their disks. Returns the first problem, or null. After a problem the nodes hand their entries
    /// over as usual when they stop.
    /// </summary>
    public async Task<string?> SaveAllAsync(CancellationToken cancellationToken)
    {
        var isSaved = false;
        try
        {
            var problem = await SaveUntilDoneAsync(new SaveRequest(clock.Next()), cancellationToken).ConfigureAwait(false);
            isSaved = problem is null;
            return problem;
        }
        finally
        {
            if (!isSaved)
            {
                await SendToAllAsync(new SaveRequest(SaveRequest.Cancelled), StartBarrier.ReplyTimeout, CancellationToken.None)
                    .ConfigureAwait(false);
            }
        }
    }

    private async Task<string?> SaveUntilDoneAsync(SaveRequest request, CancellationToken cancellationToken)
    {
        while (true)
        {
            var replies = await SendToAllAsync(request, SaveReplyTimeout, cancellationToken).ConfigureAwait(false);
            if (replies.FirstOrDefault(static reply => reply.Problem.Length > 0 && reply != SaveReply.Withdrawn) is { } failed)
            {
                return failed.Problem;
            }

            if (replies.All(static reply => reply.IsDone))
            {
                return null;
            }

            // If a concurrent save has failed or was cancelled, it has cancelled this save too. Start again with a new number.
            request = replies.Contains(SaveReply.Withdrawn) ? new SaveRequest(clock.Next()) : request;
            await Task.Delay(StartBarrier.Interval, time, CancellationToken.None).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
        }
    }

    private async Task<SaveReply[]> SendToAllAsync(SaveRequest request, TimeSpan timeout, CancellationToken cancellationToken)
    {
        var routing = routingManager.Current;
        return await Task.WhenAll(
                routing.LiveMembers.Select(async member =>
                {
                    var reply = routing.IsSelf(member)
                        ? Handle(request)
                        : await peerClient.SendAsync(member.Address, request, timeout, cancellationToken).ConfigureAwait(false);
                    return reply switch
                    {
                        SaveReply { Problem.Length: > 0 } failed when failed != SaveReply.Withdrawn => failed with
                        {
                            Problem = $"{member.Name}: {failed.Problem}",
                        },
                        SaveReply save => save,
                        _ => new SaveReply(IsDone: false, $"{member.Name} did not answer: {(reply as PeerFault)?.Reason}"),
                    };
                })
            )
            .ConfigureAwait(false);
    }

    public SaveReply Handle(SaveRequest request)
    {
        lock (_saveLock)
        {
            if (request.Number == SaveRequest.Cancelled)
            {
                _save = null;
                return new SaveReply(IsDone: true, "");
            }

            if (request.Number > _saveNumber)
            {
                (_saveNumber, _savedAt) = (request.Number, time.GetTimestamp());
                _save = SaveAsync();
            }

            if (_save is null)
            {
                return SaveReply.Withdrawn;
            }

            return new SaveReply(_save.IsCompleted, (_save.IsCompleted ? _save.Result : log.Stall) ?? "");
        }
    }

    /// <summary>Writes a snapshot with all entries of this node. Returns the problem, or null.</summary>
    private async Task<string?> SaveAsync()
    {
        for (
            var startedAt = time.GetTimestamp();
            !loader.IsChecked || loader.Decisions.Any(static decision => decision.Action != LoadAction.WaitForCopies);

        )
        {
            var blocking = loader.Decisions.FirstOrDefault(static decision => decision.Action == LoadAction.WaitForOperator).Reason;
            if (blocking is not null || loader.IsBlocked || time.GetElapsedTime(startedAt) > LoadTimeout)
            {
                return log.Problem ?? log.Stall ?? $"the entries of an earlier run are not loaded until {blocking ?? "it is their turn"}.";
            }

            await Task.Delay(StartBarrier.Interval, time).ConfigureAwait(false);
        }

        return await log.SaveAsync().ConfigureAwait(false) ? null : log.Problem ?? "A node is stopping already.";
    }
}
