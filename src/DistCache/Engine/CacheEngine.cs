using DistCache.Entries;
using DistCache.Membership;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Restart;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Engine;

/// <summary>Creates the parts of this folder for one node, and passes each request to the part that answers it.</summary>
internal sealed class CacheEngine
{
    private static readonly PeerFault PossiblyStale = new(FaultKind.Failed, "This node was paused and is still validating its data.");

    private static readonly PeerFault StillStarting = new(FaultKind.Failed, "This node is still reading the entries that it saved.");

    private static readonly PeerFault PartitionedForTooLong = new(
        FaultKind.Failed,
        "Partitioned for at least 7/8 of TombstoneLifetime: one side must reset and rejoin."
    );

    private readonly TimeSpan _greetTimeout;
    private readonly BackgroundTasks _tasks;
    private readonly PauseDetector _pauseDetector;
    private readonly AccessSync _accesses;
    private readonly SlotRebalancer _rebalancer;
    private readonly SlotSync _sync;
    private readonly HintedHandoff _hints;
    private readonly ChangeLeader _leader;
    private readonly SlotHandoff _handoff;
    private readonly DepartedMembers _departed;
    private readonly AntiEntropy _antiEntropy;
    private readonly SafeShutdownCheck _shutdownCheck;
    private readonly SplitBrainResolver _splitBrain;
    private readonly ClockCorrection _clockCorrection;
    private readonly SilentOwnerProbe _silentOwnerProbe;
    private volatile bool _isOpen;

    public CacheEngine(
        MembershipView view,
        EntryStore store,
        IPeerTransport transport,
        HybridClock clock,
        TimeProvider time,
        TimeProvider heartbeatTime,
        Random random,
        ReplicationOptions options,
        ILogger logger,
        Action takeNewIncarnation,
        Func<bool> isRejectedBySeed,
        Func<PeerAddress, CancellationToken, ValueTask> exchangeMembers,
        Func<string, ReadReply?> unanswered,
        bool hasNearCopies = false
    )
    {
        _tasks = new BackgroundTasks(time, logger);
        _departed = new DepartedMembers(time, options.TombstoneLifetime);
        Routing = new RoutingManager(view, _departed, new SilentOwners(clock, time), options.ReplicaCount, logger);
        PeerClient = new PeerClient(transport, time, exchangeMembers);
        _greetTimeout = options.Timeouts.Greeting;
        _accesses = new AccessSync(Routing, store, PeerClient, _tasks, time, options);
        _sync = new SlotSync(Routing, store, PeerClient, _departed, _tasks, time, options);
        _splitBrain = new SplitBrainResolver(Routing, _departed, store, _sync, takeNewIncarnation, _tasks, logger);
        _clockCorrection = new ClockCorrection(Routing, _splitBrain, store, clock, isRejectedBySeed, _tasks, logger);
        _pauseDetector = new PauseDetector(Routing, _departed, time, heartbeatTime, options.Timeouts, _tasks);
        _hints = new HintedHandoff(Routing, PeerClient, _sync, _tasks, time);
        NearDirectory = new NearCopyDirectory(Routing, PeerClient, time, options.Timeouts, hasNearCopies);
        ReplicaWrites = new ReplicaWriteHandler(Routing, store, PeerClient, _hints, NearDirectory, RunningWrites, clock, time, options);
        Writes = new WriteCoordinator(Routing, ReplicaWrites, PeerClient, _hints, NearDirectory, RunningWrites, clock, time, options);
        var stable = new StableTimestamp(clock, time, options);
        var repair = new ReadRepair(Routing, ReplicaWrites, PeerClient, stable, options);
        Reads = new ReadCoordinator(
            Routing,
            store,
            PeerClient,
            repair,
            _accesses,
            _pauseDetector,
            NearDirectory,
            time,
            options,
            unanswered
        );
        Entries = new EntryReader(Routing, Reads, _accesses, _pauseDetector, Writes.InFlight, time);
        _leader = new ChangeLeader(
            batch => new ChangeRound(
                batch,
                Routing,
                store,
                ReplicaWrites,
                PeerClient,
                _pauseDetector,
                NearDirectory,
                RunningWrites,
                clock,
                time,
                options
            ),
            Routing,
            RunningWrites
        );
        Changes = new ChangeCoordinator(Routing, _leader, Writes, RunningWrites, PeerClient, clock, time, options);
        Locks = new LockCoordinator(Routing, Changes, RunningWrites, _tasks, clock);
        _silentOwnerProbe = new SilentOwnerProbe(Routing, _sync, PeerClient, _tasks, options, logger);
        _rebalancer = new SlotRebalancer(Routing, store, ReplicaWrites, PeerClient, _sync, _departed, clock, _tasks, time, options, logger);
        _handoff = new SlotHandoff(Routing, store, _sync, stable, _tasks, logger);
        _antiEntropy = new AntiEntropy(Routing, store, PeerClient, _sync, _hints, _departed, stable, _tasks, time, random, logger);
        Cleaner = new PrefixCleaner(Routing, store, PeerClient, Writes.Order, clock, _tasks, options);
        _shutdownCheck = new SafeShutdownCheck(Routing, store, PeerClient, _hints, _handoff, options);
    }

    public RoutingManager Routing { get; }

    public PeerClient PeerClient { get; }

    public ReadCoordinator Reads { get; }

    public WriteCoordinator Writes { get; }

    public RunningWrites RunningWrites { get; } = new();

    public ChangeCoordinator Changes { get; }

    public LockCoordinator Locks { get; }

    public BackgroundTasks Tasks => _tasks;

    public ReplicaWriteHandler ReplicaWrites { get; }

    public PrefixCleaner Cleaner { get; }

    /// <summary>Reads back what this node saved; null if it saves nothing.</summary>
    public WarmStart? WarmStart { get; set; }

    /// <summary>Reads entries for callers that keep what they make of them.</summary>
    public EntryReader Entries { get; }

    /// <summary>Which members keep copies of this node's entries.</summary>
    public NearCopyDirectory NearDirectory { get; }

    /// <summary>The copies that this node keeps of other nodes' entries.</summary>
    public INearCopies? Near
    {
        get => Reads.Near;
        set => (Reads.Near, Writes.Near, Cleaner.Near, NearDirectory.Recall.Near) = (value, value, value, value);
    }

    /// <summary>This node holds no entries that only other nodes own, so it can leave.</summary>
    public bool IsHandedOver => _handoff.IsDone;

    /// <summary>Grows while other nodes take over entries of this node.</summary>
    public long HandOverProgress => _handoff.Released + _rebalancer.Served;

    /// <summary>Sends the entries that other nodes own to them without delay, because this node is leaving.</summary>
    public void HandOver() => _handoff.Hurry();

    /// <summary>No read or write of a caller on this node is in progress.</summary>
    public bool IsIdle => Reads.IsIdle && RunningWrites.IsIdle;

    /// <summary>Whether this node may stop without a hand-off and without losing data.</summary>
    public Task<bool> IsSafeToStopAsync(CancellationToken cancellationToken) => _shutdownCheck.IsSafeAsync(cancellationToken);

    public void Start()
    {
        Routing.RoutingChanged += FollowMembers;
        _pauseDetector.Start();
        _rebalancer.Start();
        _handoff.Start();
        _ = _antiEntropy.RunAsync();
        _splitBrain.Start();
        _clockCorrection.Start();
        _silentOwnerProbe.Start();
        Cleaner.Start();
        _accesses.Start();
    }

    /// <summary>
    /// Callers on this node get no more answers from other nodes, and their writes are refused. Operations in progress continue.
    /// </summary>
    public void Close()
    {
        Reads.Close();
        Near?.Close();
        RunningWrites.Close();
    }

    public void Stop()
    {
        Routing.RoutingChanged -= FollowMembers;
        _pauseDetector.Stop();
        _tasks.Stop();
    }

    /// <summary>
    /// From now on this node answers reads and leads changes of the slots that it owns. Before it has joined, its slot map has only itself: it would answer "not
    /// found" for everything to nodes that remember its earlier incarnation.
    /// </summary>
    public void Open()
    {
        WarmStart?.Finish();
        _isOpen = true;
    }

    /// <summary>Answers a request about entries; null for any other request.</summary>
    public ValueTask<PeerReply>? Handle(NodeIdentity from, PeerRequest request)
    {
        // Check for a pause first: after one, the entries here may be stale.
        _pauseDetector.CheckForPause();
        return request switch
        {
            ReadRequest
            or WriteRequest
            or ReplicateRequest
            or ChangeRequest
            or ChangeCopyRequest
            or TouchRequest
            or TransferRequest
            or CompareRequest
            or DigestRequest
            or ClearRequest
            or ClearedRequest when _departed.IsStale(from) => new(PartitionedForTooLong),
            StartStateRequest => new(
                WarmStart?.ReportState()
                    ?? new StartStateReply(_isOpen ? StartPhase.Finished : StartPhase.Empty, Routing.Current.View.Self.Name, 0, [])
            ),
            SaveRequest save => new(WarmStart?.Handle(save) ?? WarmStart.NoFolder),
            ReadRequest { AsHolder: true } when WarmStart is { HasRead: false } => new(StillStarting),
            SlotInventoryRequest or TransferRequest or CompareRequest or DigestRequest when WarmStart is { IsFinished: false } => new(
                StillStarting
            ),
            ReadRequest { AsHolder: false } when !_isOpen => new(ReadCoordinator.NotMine(Routing.Current)),

            // A node that has the writer's slot map knows all owners, so it can coordinate while it still waits for a silent seed. A map of this
            // node alone proves nothing: each node begins with one.
            WriteRequest write
                when !_isOpen
                    && (
                        write.SlotMapHash != Routing.Current.SlotMap.Hash
                        || Routing.Current.Owners.Length == 1
                        || WarmStart is { HasRead: false }
                    ) => new(new WriteReply(WriteOutcome.NotMine, Routing.Current.SlotMap.Hash, 0, 0)),
            ReadRequest read => new(Reads.Handle(read)),
            WriteRequest write => ReplicaWrites.HandleAsync(write),
            ReplicateRequest replicate => ReplicaWrites.AfterDropsAsync(
                replicate.Entry.Key.Span,
                ReplicaWrites.Handle(replicate, from.Origin)
            ),
            ChangeRequest change => _leader.HandleAsync(change, _isOpen),
            ChangeCopyRequest copy => ReplicaWrites.AfterDropsAsync(copy.Entry.Key.Span, ReplicaWrites.Handle(copy)),
            TouchRequest touch => new(_accesses.Handle(touch)),
            SlotInventoryRequest holdings => new(_sync.Handle(holdings) with { Silent = Routing.Silent.Report() }),
            TransferRequest when Routing.Current.IsDataPossiblyStale => new(PossiblyStale),
            TransferRequest transfer => new(_rebalancer.Handle(transfer)),
            CompareRequest compare => new(_sync.Handle(compare)),
            DigestRequest digest => new(_sync.Handle(digest)),
            ClearRequest clear => new(Cleaner.Handle(clear)),
            ClearedRequest cleared => new(Cleaner.Handle(cleared)),
            LeaseRequest lease => new(NearDirectory.Grant(from, lease)),
            DropRequest drop => new(Drop(from, drop)),
            RecallRequest recall => new(Recall(from, recall)),
            _ => null,
        };
    }

    /// <summary>Runs a round of anti-entropy now.</summary>
    public Task CompareAsync() => _antiEntropy.CompareWithAllAsync();

    /// <summary>Connects to all members that are known now.</summary>
    public Task GreetAsync() => PeerClient.GreetAsync(Routing.Current, _greetTimeout);

    private Ack Drop(NodeIdentity from, DropRequest drop)
    {
        Near?.Drop(from, drop);
        return Ack.Instance;
    }

    private RecallReply Recall(NodeIdentity from, RecallRequest recall)
    {
        // First, so that no lease is granted or taken after the copies have gone.
        var reply = NearDirectory.Recall.Handle(from, recall);
        Near?.Recall(from, recall);
        return reply;
    }

    private void FollowMembers()
    {
        _accesses.Follow(Routing.Current.View);
        NearDirectory.FollowMembers();
        _ = GreetAsync();
    }
}
