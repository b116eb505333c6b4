using System.Buffers;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Persistence;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Restart;

/// <summary>
/// Restores the entries that this node saved, if the whole cluster starts. No node answers a read before all nodes have read their files.
/// Until then "not found" would be wrong, and callers would overwrite entries that are not restored yet.
/// <code>
/// Deciding → Reading → Read → Finished    the files count: see <see cref="RestartRule"/>
/// Deciding → Empty → Finished             they do not
/// </code>
/// </summary>
internal sealed class WarmStart(
    RoutingManager routingManager,
    PeerClient peerClient,
    StartBarrier barrier,
    DiskLog log,
    EntryStore store,
    HybridClock clock,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>How long a stopping node waits for its disk.</summary>
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How often this node looks for members without a folder. An upgrade that turns persistence on has time to reach them.
    /// </summary>
    private static readonly TimeSpan FolderCheckInterval = TimeSpan.FromMinutes(1);

    /// <summary>How long nodes that stop after a save keep their entries.</summary>
    private static readonly TimeSpan KeepTime = TimeSpan.FromMinutes(10);

    /// <summary>A save fails if a member does not answer for this long. A member that is writing all its entries may be busy.</summary>
    private static readonly TimeSpan SaveReplyTimeout = TimeSpan.FromSeconds(10);

    /// <summary>How often a start that takes long logs how far it is.</summary>
    private static readonly TimeSpan ProgressInterval = TimeSpan.FromSeconds(5);

    public static readonly SaveReply NoFolder = new(IsDone: false, "Persistence.Folder is not set.");

    private readonly HashSet<NodeName> _withoutFolder = [];
    private readonly Lock _saveLock = new();
    private readonly BackgroundTasks _tasks = new(time, logger);
    private volatile StartPhase _phase = StartPhase.Deciding;
    private volatile bool _isLeaving;
    private IReadOnlyCollection<string> _lastAlive = [];
    private Dictionary<string, long> _missedSince = [];
    private Task? _check;
    private volatile SavedFiles? _saved;
    private long _bytesRead;
    private ulong _saveNumber;
    private Task<bool>? _save;
    private long _savedAt;

    /// <summary>This node answers reads, and tells others what it has.</summary>
    public bool IsFinished => _phase == StartPhase.Finished;

    /// <summary>The files do not count, or have been read.</summary>
    public bool HasRead => _phase is not (StartPhase.Deciding or StartPhase.Reading);

    /// <summary>What the start waits for, for the log and the health check; null when it is finished.</summary>
    public string? Progress =>
        _phase switch
        {
            StartPhase.Finished => null,
            StartPhase.Deciding when _check is not { IsCompleted: true } =>
                $"has checked {log.CheckedBytes} bytes of the files in {log.Folder}",
            StartPhase.Deciding => "waits until the other members have started and checked their files",
            StartPhase.Reading => $"has read {Volatile.Read(ref _bytesRead)} of {log.Saved?.Bytes} bytes of saved entries",
            _ => "waits until the other members have read their saved entries",
        };

    /// <summary>
    /// Begins to journal writes, and to check the files. The node joins meanwhile, because the other nodes wait only for a node that they
    /// know as a member.
    /// </summary>
    public void Open()
    {
        store.Journal = log.Buffer;
        _check ??= CheckAsync();
    }

    /// <summary>Completes when this node may answer reads.</summary>
    /// <param name="patience">How long members that are missing are waited for.</param>
    /// <param name="cancellationToken">Ends the start.</param>
    public async Task RunAsync(TimeSpan patience, CancellationToken cancellationToken)
    {
        for (var startedAt = time.GetTimestamp(); _phase == StartPhase.Deciding; )
        {
            var others = await barrier.AskAsync(static _ => true, cancellationToken).ConfigureAwait(false);
            var isChecked = _check!.IsCompleted;
            await (isChecked ? _check : Task.CompletedTask).ConfigureAwait(false);
            var decision = Decide(others, isChecked, isTimeUp: time.GetElapsedTime(startedAt) >= patience);
            if (isChecked && log.Saved is null)
            {
                // There are no files, or the disk has failed.
                _phase = StartPhase.Empty;
            }
            else if (decision.Counts == true)
            {
                await ReadAsync().ConfigureAwait(false);
            }
            else if (decision.Counts == false)
            {
                Discard(decision.Reason);
                if (log.CheckedBytes > 0)
                {
                    WarnOfMissingFolders();
                }
            }
            else
            {
                var pause = Task.Delay(StartBarrier.Interval, time, CancellationToken.None);
                await (isChecked ? pause : Task.WhenAny(pause, _check)).ConfigureAwait(false);
            }
        }

        await barrier.WaitAsync(hasRead: _phase == StartPhase.Read, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>This node answers reads now. From here on its files count for a later start.</summary>
    public void Finish()
    {
        _phase = StartPhase.Finished;

        // Record the members before the first write to the disk: this node may be about to leave.
        _lastAlive = LiveNames();
        log.Begin(() => (routingManager.Members.Self.Name.ToString(), Alive()));
        _tasks.Repeat(nameof(WarmStart), FolderCheckInterval, WarnOfMissingFolders);
    }

    /// <summary>
    /// All nodes are about to stop: this one keeps its entries on disk, instead of handing them over to others that stop as well.
    /// </summary>
    public bool KeepsEntries =>
        _save is { IsCompletedSuccessfully: true, Result: true }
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
                _save = log.SaveAsync(CancellationToken.None);
            }

            if (_save is null)
            {
                return SaveReply.Withdrawn;
            }

            return new SaveReply(
                _save.IsCompleted,
                log.Problem ?? log.Stall ?? (_save is { IsCompletedSuccessfully: true, Result: false } ? "A node is stopping already." : "")
            );
        }
    }

    /// <summary>
    /// Called when this node leaves. Members that leave at the same time stay in the member list of its files, because the whole cluster
    /// may be stopping.
    /// </summary>
    public void Leave() => _isLeaving = true;

    /// <summary>
    /// Writes the last records to the disk. If this node has handed over everything to a member that stays, its entries are deleted from
    /// the disk: when this node starts again, that member has the later versions.
    /// </summary>
    public Task CloseAsync(bool isHandedOver)
    {
        _tasks.Stop();
        var members = routingManager.Members;
        var hasHeir = isHandedOver && members.Members.Any(member => member.Name != members.Self.Name && member.State == MemberState.Alive);
        return log.CloseAsync(IsFinished && hasHeir, CloseTimeout);
    }

    /// <summary>
    /// Reports the start phase and the saved files. Discarded files are reported too, because the other members need to know that this node
    /// had files.
    /// </summary>
    public StartStateReply ReportState() =>
        _saved is { } saved && !IsFinished
            ? new StartStateReply(
                _phase,
                NodeName.Parse(saved.Self),
                Math.Max(0, Now - saved.EndsAt),
                [.. saved.Members.Select(NodeName.Parse)]
            )
            : new StartStateReply(_phase, routingManager.Current.View.Self.Name, 0, []);

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    private async Task CheckAsync()
    {
        _ = _tasks.RepeatAsync(nameof(WarmStart), ProgressInterval, LogProgressAsync, isDone: () => IsFinished);
        await log.OpenAsync().ConfigureAwait(false);
        _saved = log.Saved;
        _ = _tasks.RepeatAsync(nameof(DiskLog), DiskLog.Interval, log.WriteAsync);
    }

    private Task LogProgressAsync()
    {
        if (Progress is { } progress)
        {
            Log.StartProgress(logger, progress);
        }

        return Task.CompletedTask;
    }

    private RestartDecision Decide(IReadOnlyList<(NodeName Name, StartStateReply? State)> others, bool isChecked, bool isTimeUp)
    {
        // In a running cluster callers need this member, so it waits neither for the check of its files nor for other members.
        var isRunning = StartBarrier.IsAnyRunning(others);
        if (!isRunning && (!isChecked || _saved is null))
        {
            return default;
        }

        // A member that has not reported its files yet does not count as missing: its files may be the latest, or complete the majority.
        var isAnyAwaited = !isRunning && (barrier.IsReplyAwaited || others.Any(static other => other.State is { IsChecking: true }));
        var decision = RestartRule.Decide(routingManager.Current.View.Self.Name, ReportState(), others, isTimeUp && !isAnyAwaited);
        return isAnyAwaited && decision.Counts == false ? default : decision;
    }

    /// <summary>
    /// The members for which the next start waits. Members that stop after a save hand nothing over. They stay in this list for as long as
    /// their files could still be restored together with this node's files.
    /// </summary>
    private IReadOnlyCollection<string> Alive()
    {
        if (_isLeaving)
        {
            return _lastAlive;
        }

        var live = LiveNames();
        var missed = _save is not null && time.GetElapsedTime(_savedAt) < KeepTime + RestartRule.MaximumLag ? _lastAlive.Except(live) : [];
        _missedSince = missed.ToDictionary(static name => name, name => _missedSince.GetValueOrDefault(name, time.GetTimestamp()));
        return _lastAlive = [.. live, .. _missedSince.Keys.Where(name => time.GetElapsedTime(_missedSince[name]) < RestartRule.MaximumLag)];
    }

    private string[] LiveNames() =>
        [.. routingManager.Members.Members.Where(RoutingManager.CanHoldData).Select(static member => member.Name.ToString())];

    /// <summary>Warns of members without a persistence folder, once for each member.</summary>
    private void WarnOfMissingFolders()
    {
        string[] names =
        [
            .. routingManager
                .Current.Others.Where(member =>
                    peerClient.FeaturesOf(member)?.HasFlag(PeerFeatures.Persistence) == false && _withoutFolder.Add(member.Name)
                )
                .Select(static member => member.Name.ToString()),
        ];
        if (names.Length > 0)
        {
            Log.MembersWithoutFolder(logger, string.Join(", ", names));
        }
    }

    private void Discard(string? reason = null)
    {
        log.Discard(reason);
        _phase = StartPhase.Empty;
    }

    private async Task ReadAsync()
    {
        _phase = StartPhase.Reading;
        var saved = _saved!;
        var startedAt = time.GetTimestamp();
        Log.ReadingSavedEntries(logger, log.Folder, saved.Bytes, TimeSpan.FromMilliseconds(Math.Max(0, Now - saved.EndsAt)));
        try
        {
            var isRead = await log.ReadAsync(
                    (kind, body) => Restore(saved, kind, body),
                    bytes =>
                    {
                        Volatile.Write(ref _bytesRead, bytes);
                        if (time.GetElapsedTime(startedAt) > StartBarrier.ReadTimeout)
                        {
                            throw new InvalidDataException($"reading them took longer than {StartBarrier.ReadTimeout}");
                        }
                    }
                )
                .ConfigureAwait(false);
            if (isRead)
            {
                Log.SavedEntriesRead(logger, store.Statistics.Entries, log.Folder, time.GetElapsedTime(startedAt).TotalMilliseconds);
                _phase = StartPhase.Read;
                return;
            }
        }
        catch (Exception exception) when (exception is InvalidDataException or ArgumentException or InvalidOperationException)
        {
            Log.SavedEntriesDamaged(logger, log.Folder, exception.Message);
        }

        // The entries that were restored so far may lack removals that come later in the files.
        store.Clear();
        Discard();
    }

    private void Restore(SavedFiles saved, RecordKind kind, ReadOnlyMemory<byte> body)
    {
        switch (kind)
        {
            case RecordKind.Entry:
                var (key, info, value) = RecordFormat.ReadEntry(body);
                if (
                    info.Expiration.Window > 0
                    && saved.LastUses.TryGetValue(EntryDigest.Of(key.Span, info.Version, isTombstone: false), out var lastUse)
                    && lastUse > info.LastAccess
                )
                {
                    info = info with { LastAccess = lastUse };
                }

                if (clock.TryMerge(info.Version.Clock))
                {
                    store.Restore(key.Span, info, new ReadOnlySequence<byte>(value));
                }

                break;
            case RecordKind.Forget:
                var (forgotten, version) = RecordFormat.ReadKey(body);
                store.Forget(forgotten.Span, version);
                break;
            case RecordKind.Clear:
                var (prefix, clearedAt) = RecordFormat.ReadKey(body);
                if (clock.TryMerge(clearedAt.Clock))
                {
                    store.Restore(new PrefixClear(prefix.ToArray(), clearedAt));
                }

                break;
        }
    }
}
