using DistCache.Guarding;
using DistCache.Membership;

namespace DistCache.Engine;

/// <summary>
/// The steps by which a node joins, leaves and stops, in their order. The host decides when: see <c>NodeLife</c>. A local cache without
/// a persistence folder takes none of these steps but the stop.
/// </summary>
internal sealed class EngineLifecycle(CacheEngine engine)
{
    /// <summary>How often a stopping node checks whether all operations have ended.</summary>
    private static readonly TimeSpan DrainPoll = TimeSpan.FromMilliseconds(5);

    /// <summary>
    /// How long a stopping node waits for changes that were cancelled. An answer takes a millisecond, unless the leader is silent.
    /// </summary>
    private static readonly TimeSpan LongestWaitForReleases = TimeSpan.FromSeconds(1);

    private readonly TimeProvider _time = engine.Seams.Time;
    private volatile bool _isOpen;
    private volatile bool _hasJoined;
    private volatile bool _hasAnnouncedLeave;
    private volatile HandOver? _handOver;
    private bool _isStopping;

    /// <summary>This node answers reads and leads changes of the slots that it owns.</summary>
    public bool IsOpen => _isOpen;

    /// <summary>The start is complete, and this node has not begun to leave.</summary>
    public bool IsServing => _hasJoined && !_hasAnnouncedLeave && !Volatile.Read(ref _isStopping);

    /// <summary>No read or write of a caller on this node is in progress.</summary>
    public bool IsIdle => engine.Reads.IsIdle && engine.RunningWrites.IsIdle;

    /// <summary>Joins the cluster. Call it when the transport accepts requests.</summary>
    /// <param name="createMembership">Creates the membership, which may have to look up this node's address first.</param>
    /// <param name="cancellationToken">Ends the start.</param>
    public async Task StartAsync(Func<Task<IMembership>> createMembership, CancellationToken cancellationToken)
    {
        var membership = await createMembership().ConfigureAwait(false);
        engine.PeerClient.Heard += membership.Heard;
        engine.Membership.Attach(membership, beforeRequests: StartBackgroundWork);
        await membership.JoinAsync(cancellationToken).ConfigureAwait(false);
        await engine.Membership.CatchUpAsync(cancellationToken).ConfigureAwait(false);

        engine.Roster.NoteJoined();
        var haveAllRead = engine.WarmStart?.RunAsync(cancellationToken) ?? engine.StartBarrier.WaitAsync(hasRead: false, cancellationToken);
        await haveAllRead.ConfigureAwait(false);

        // Before its first change this node must know whether keys may be in files that are not loaded.
        await engine.RosterExchange.ExchangeAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        engine.Roster.NoteOpen();
        engine.WarmStart?.Finish();
        _isOpen = true;

        await GreetAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        await engine.Cleaner.LearnAsync(cancellationToken).ConfigureAwait(false);
        await (engine.WarmStart?.WaitForLoadsAsync(cancellationToken) ?? Task.CompletedTask).ConfigureAwait(false);
        _hasJoined = true;
    }

    /// <summary>Announces that this node leaves, and begins to hand over its entries.</summary>
    /// <param name="limit">The longest time to wait for the hand-over, which continues in the background after that.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    public async Task LeaveAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        if (engine.Membership.Current is not { } membership || Volatile.Read(ref _isStopping))
        {
            return;
        }

        _hasAnnouncedLeave = true;
        if (engine.Routing.Current.IsClient)
        {
            await membership.LeaveAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return;
        }

        var handOver = new HandOver(
            engine.Routing,
            engine.Handoff,
            engine.Rebalancer,
            engine.Store,
            engine.Options.Cluster,
            _time,
            engine.Seams.Logger
        );
        var keepsEntries = engine.OwnSave is { KeepsEntries: true };
        if (keepsEntries)
        {
            engine.Roster.KeepOwn();
        }

        await (engine.WarmStart?.LeaveAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        await membership.LeaveAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // Under the slot map from before the announcement this node would seem to have nothing to hand over. This wait is only
        // for a computation, so it is not cancelled.
        await engine.Membership.CatchUpAsync(CancellationToken.None).ConfigureAwait(false);
        if (!keepsEntries)
        {
            handOver.Begin();
        }

        _handOver = handOver;
        await handOver.WaitAsync(limit, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Continues to wait for the hand-over, until <paramref name="limit"/> after <see cref="LeaveAsync"/> began.</summary>
    public Task FinishHandOverAsync(TimeSpan limit, CancellationToken cancellationToken) =>
        _handOver is { } handOver && !Volatile.Read(ref _isStopping) ? handOver.WaitAsync(limit, cancellationToken) : Task.CompletedTask;

    /// <summary>
    /// Rejects new operations, waits for the running ones, and announces that this node has left. After that reads are not answered and
    /// writes are rejected, because no other node would learn of them. A node that is alone continues as a local cache.
    /// </summary>
    /// <param name="limit">The longest time to wait for running operations.</param>
    public async Task StopAsync(TimeSpan limit)
    {
        engine.Messages.Stop();
        engine.Writes.Pressure.Close();
        var mayDeleteFiles = false;
        if (engine.Membership.Current is { } membership && !Interlocked.Exchange(ref _isStopping, true))
        {
            // The stop may have cancelled a call that was acquiring a lock. The release of that lock waits for the cancelled change, and
            // must begin before the node refuses new operations.
            var cancelledChanges = engine.Writes.Order.WaitForAllAsync();
            await cancelledChanges
                .WaitAsync(limit < LongestWaitForReleases ? limit : LongestWaitForReleases, _time)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            RefuseCallers();
            await DrainAsync(limit).ConfigureAwait(false);

            // Check this only now: callers may have written since the hand-over, while the others stopped as well.
            var isHandedOver =
                _isOpen
                && _handOver is { IsComplete: true }
                && engine.Routing.Current.OtherServers.Any(static member => member.State == MemberState.Alive);
            await (_handOver?.ReportAsync(engine.DiskLog, limit) ?? Task.CompletedTask).ConfigureAwait(false);
            mayDeleteFiles = await engine.RosterExchange.SayGoodbyeAsync(isHandedOver).ConfigureAwait(false);
            if (_hasAnnouncedLeave)
            {
                await membership.LeftAsync(CancellationToken.None).ConfigureAwait(false);
            }

            StopBackgroundWork();
            await engine.Membership.DetachAsync().ConfigureAwait(false);
        }

        await (engine.WarmStart?.CloseAsync(mayDeleteFiles) ?? Task.CompletedTask).ConfigureAwait(false);
    }

    /// <summary>
    /// A step of the stop: callers get no more answers from other nodes, and their writes are refused. Running operations continue.
    /// </summary>
    public void RefuseCallers()
    {
        engine.Reads.Close();
        engine.NearCopies.Close();
        engine.RunningWrites.Close();
        if (engine.WarmStart is not null)
        {
            // The last records go to disk now. What this node acknowledged alone after that would be lost.
            engine.LoneWriter.Close();
        }
    }

    /// <summary>A step of the stop: ends all timers.</summary>
    public void StopBackgroundWork()
    {
        engine.Routing.RoutingChanged -= FollowMembers;
        engine.PauseDetector.Stop();
        engine.Tasks.Stop();
    }

    /// <summary>Makes a stopped node a local cache. Removes all entries, because the cluster changes them without this node.</summary>
    /// <param name="alone">A view with this node as the only member.</param>
    public void GoOnAlone(MembershipView alone)
    {
        // The second call removes entries that were being written during the first.
        engine.Store.Clear();
        engine.Store.Clear();
        engine.LoneWriter.Reopen();
        engine.Routing.Update(alone);
    }

    private void StartBackgroundWork()
    {
        engine.Store.StartTier();
        engine.WarmStart?.Open();
        engine.Routing.RoutingChanged += FollowMembers;
        engine.PauseDetector.Start();
        if (engine.Routing.Current.IsClient)
        {
            engine.StaleServers.Start();
        }
        else
        {
            StartServerWork();
        }

        engine.ClockCorrection.Start();
        engine.Cleaner.Start();
        engine.Accesses.Start();
    }

    private void StartServerWork()
    {
        engine.OutdatedRemover.Start();
        engine.Rebalancer.Start();
        engine.Handoff.Start();
        new GuardedJob(engine.AntiEntropy.RunAsync).Run();
        engine.SplitBrain.Start();
        engine.SilentOwnerProbe.Start();
        engine.LockWitness.Start();
    }

    private void FollowMembers()
    {
        engine.Accesses.Follow(engine.Routing.Current.View);
        engine.NearRecall.FollowMembers();
        engine.LockWaiters.FollowMembers();
        GreetAsync().Forget();
    }

    private Task GreetAsync() =>
        engine.PeerClient.GreetAsync(engine.Routing.Current, engine.Options.Replication.Timeouts.Greeting, engine.SilentClients.WaitAsync);

    /// <summary>
    /// Waits for running operations and queued messages, and for the last reports of uses. Each ends within its own time limit, if its
    /// caller takes the result.
    /// </summary>
    private async Task DrainAsync(TimeSpan limit)
    {
        var startedAt = _time.GetTimestamp();
        var longest = engine.Options.Replication.Timeouts.LongestOperation(engine.Options.Memory.MaximumValueBytes);
        var reported = engine.Accesses.FlushAsync();
        while (
            (!IsIdle || !reported.IsCompleted || engine.Messages.IsDelivering)
            && _time.GetElapsedTime(startedAt) < (longest < limit ? longest : limit)
        )
        {
            await Task.Delay(DrainPoll, _time).ConfigureAwait(false);
        }
    }
}
