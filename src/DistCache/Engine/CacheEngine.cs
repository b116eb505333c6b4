using DistCache.Diagnostics;
using DistCache.Messaging;
using DistCache.Near;
using DistCache.Persistence;
using DistCache.Replication;
using DistCache.Restart;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Engine;

/// <summary>
/// Creates all parts of a node and connects them. A real node, the simulation and the unit tests use this one composition, with different
/// <see cref="EngineSeams"/>. The constructor starts no thread and no timer: until <see cref="Lifecycle"/> starts it, a node is a cluster
/// of one.
/// <para>
/// Features reach the node through <see cref="Entries"/> and <see cref="Topology"/>, other nodes through <see cref="Router"/>.
/// </para>
/// </summary>
internal sealed class CacheEngine : IDisposable
{
    /// <param name="options">The validated options.</param>
    /// <param name="seams">What the node gets from outside.</param>
    public CacheEngine(DistCacheOptions options, EngineSeams seams)
    {
        (Options, Seams) = (options, seams);
        var (replication, time, clock, logger) = (options.Replication, seams.LifetimeTime, seams.Clock, seams.Logger);

        // Memory. Without peers and files nothing can bring a removed entry back, so no tombstones are needed.
        Budget = seams.Self.Self.IsClient ? MemoryBudget.OfClient(options) : MemoryBudget.Of(options, seams.MayHavePeers);
        var tombstoneLifetime = seams.EntriesOutliveProcess ? replication.TombstoneLifetime : TimeSpan.Zero;
        var protection = ProtectedPrefixes.RulesOf(options.Memory);
        var tier = seams.TierDisk is { } tierDisk ? new TierSettings(tierDisk, options.DiskTier.SizeLimit ?? 0) : null;
        Store = new EntryStore(
            Budget.ForEntries,
            options.Memory.Eviction,
            time,
            logger,
            seams.StoreLayout,
            tombstoneLifetime,
            protection,
            tier
        )
        {
            SweepTimers = seams.EntriesOutliveProcess ? null : seams.LocalSweepTime,
        };
        NearStore = Budget.ForNearCopies > 0 ? new EntryStore(Budget.ForNearCopies, Eviction.Lru, time, null, seams.StoreLayout) : null;

        // Routing.
        Tasks = new BackgroundTasks(time, logger);
        Departed = new DepartedMembers(time, replication.TombstoneLifetime, seams.MayHavePeers);
        Routing = new RoutingManager(seams.Self, Departed, new SilentOwners(clock, time), replication.ReplicaCount, logger);
        Membership = new MembershipLink(Routing, seams.Time);
        PeerClient = new PeerClient(seams.Transport, time, replication.Timeouts, Membership.ExchangeAsync);
        Releases = new ReleaseGate(Membership, Routing, PeerClient);
        PauseDetector = new PauseDetector(Routing, Departed, time, seams.ActivityTime, replication.Timeouts, Tasks);

        // Near copies and replica reads.
        var agreement = new SlotMapAgreement(PeerClient);
        var leases = new HeldLeases(Routing, agreement, PeerClient, time, replication, options.Near.Expiration);
        NearCopies = new NearCopies(Routing, leases, new NearBuckets(Budget.NearTables), NearStore, time);
        var replicaReads = new ReplicaReads(Routing, leases, NearCopies, Store, time);
        NearRecall = new NearCopyRecall(Routing, agreement, leases, PeerClient, time, replication.Timeouts);
        NearDirectory = new NearCopyDirectory(Routing, agreement, NearCopies, NearRecall, PeerClient, clock, time, replication.Timeouts);

        // Writes.
        SlotSync = new SlotSync(Routing, Store, PeerClient, Departed, Tasks, time, replication);
        Lagging = new LaggingMembers(Routing, Departed, Store, clock);
        var hints = new HintedHandoff(Routing, PeerClient, SlotSync, Lagging, Store, Tasks, time);
        var stable = new StableTimestamp(clock, time, replication);
        Outdated = new OutdatedCopies(Routing, Lagging, Store, stable, time, replication.Timeouts, logger);
        var comparison = new ReplicaComparison(SlotSync, hints, Outdated, stable, time, replication.Timeouts);
        ReplicaLeases = new ReplicaLeases(Routing, comparison, Tasks, time, replication.Timeouts);
        OwnerLease = new OwnerLease(PeerClient, time, replication.Timeouts);
        Arbiter = new LeaseArbiter(Routing, PeerClient, time, replication.Timeouts);
        var hedgeDelay = new HedgeDelay(replication.Timeouts.Lease);
        var stalled = new StalledOwners(Routing, agreement, Arbiter, hints, hedgeDelay, PeerClient, Tasks, time, replication);
        ReplicaWrites = new ReplicaWriteHandler(
            Routing,
            Store,
            PeerClient,
            stalled,
            hints,
            NearDirectory,
            ReplicaLeases,
            RunningWrites,
            PauseDetector,
            clock,
            time,
            replication
        );
        Writes = new WriteCoordinator(
            Routing,
            ReplicaWrites,
            PeerClient,
            NearCopies,
            NearDirectory,
            stalled,
            new BackPressure(Routing, Store, PeerClient, stalled, Tasks, time, replication),
            RunningWrites,
            clock,
            time,
            replication
        );
        LoneWriter = new LoneWriter(Routing, Store, Writes, hints, NearCopies, clock, time, replication);
        SilentClients = new SilentClients(Routing, PeerClient, Tasks, time, replication.Timeouts);
        Cleaner = new PrefixCleaner(
            Routing,
            Store,
            NearCopies,
            leases.Clears,
            SilentClients,
            PeerClient,
            Writes.Order,
            clock,
            Tasks,
            time,
            replication
        );

        // Reads.
        var repair = new ReadRepair(Routing, ReplicaWrites, PeerClient, stable, replication);
        Accesses = new AccessSync(Routing, Store, PeerClient, Tasks, time, replication);
        Responder = new ReadResponder(Routing, Store, Accesses, PauseDetector, OwnerLease, Outdated, NearDirectory, time, replication);
        Reads = new ReadCoordinator(
            Routing,
            Store,
            PeerClient,
            repair,
            Responder,
            OwnerLease,
            stalled,
            hedgeDelay,
            NearCopies,
            replicaReads,
            time,
            replication
        );
        Reader = new EntryReader(
            Routing,
            Reads,
            Responder,
            NearCopies,
            replicaReads,
            Accesses,
            PauseDetector,
            OwnerLease,
            time,
            mayClockJump: time != seams.Time
        );

        // Changes: the atomic operations and the locks.
        LockWaiters = new LockWaiters(clock, time, seams.Random);
        var lockQueues = new LockQueues(Routing, LockWaiters, Store, PeerClient, time, replication.Timeouts);
        Leader = new ChangeLeader(NewRound, lockQueues, Routing, RunningWrites);
        Changes = new ChangeCoordinator(Routing, Leader, Writes, replicaReads, RunningWrites, PeerClient, clock, time, replication);
        UpdateTurns = new UpdateTurns(time, replication.Timeouts);
        Locks = new LockCoordinator(Routing, Changes, RunningWrites, Tasks, clock);
        LateRelease = new LateRelease(Routing, RunningWrites, seams.ConnectAfterStop, clock, time, replication);
        LockWitness = new LockWitness(Routing, PeerClient, Tasks, time, replication);
        LockQuorum = new LockQuorum(Routing, LockWitness, PeerClient, Tasks, clock, time, replication);
        SilentOwnerProbe = new SilentOwnerProbe(Routing, SlotSync, PeerClient, Tasks, replication, logger);

        // Repair and rebalancing.
        AntiEntropy = new AntiEntropy(
            Routing,
            Store,
            PeerClient,
            SlotSync,
            hints,
            Lagging,
            Departed,
            stable,
            Tasks,
            time,
            seams.Random,
            logger
        );
        Rebalancer = new SlotRebalancer(
            Routing,
            Store,
            ReplicaWrites,
            PeerClient,
            SlotSync,
            Departed,
            Lagging,
            Outdated,
            clock,
            Tasks,
            time,
            replication,
            logger
        );
        OutdatedRemover = new OutdatedCopyRemover(Routing, Lagging, Outdated, Store, SlotSync, PeerClient, clock, Tasks, replication);
        var soleCopies = new SoleCopies(Routing, Store, SlotSync, PeerClient, time, replication);
        Handoff = new SlotHandoff(Routing, Store, SlotSync, Outdated, soleCopies, stable, Tasks, time, logger);
        SplitBrain = new SplitBrainResolver(Routing, Departed, Store, SlotSync, Membership.ResetAndRejoin, Tasks, logger);
        StaleServers = new StaleServerWatch(Routing, PeerClient, Tasks, replication.Timeouts);
        ClockCorrection = new ClockCorrection(Routing, SplitBrain, Store, clock, () => Membership.IsRejected, Tasks, logger);
        ShutdownCheck = new SafeShutdownCheck(Routing, Store, PeerClient, hints, Handoff, replication);

        // Restart from disk, and pub/sub.
        var restart = new RestartSettings(
            HasFolder: seams.Disk is not null,
            seams.MayHavePeers,
            LoadsAtOnce: seams.Disk is not null && options.Persistence.OnMissingMembers == OnMissingMembers.Load,
            Copies: replication.ReplicaCount + 1,
            options.Cluster.JoinTimeout,
            DepartedMembers.TooLong(replication.TombstoneLifetime)
        );
        StartBarrier = new StartBarrier(Routing, PeerClient, seams.Time, restart.HasFolder);
        Roster = new RosterKeeper(Routing, PeerClient, Store, clock, restart, seams.Time, seams.Random, logger);
        RosterExchange = new RosterExchange(Roster, Routing, PeerClient, Tasks, restart.HasFolder);
        if (seams.Disk is { } disk)
        {
            var folder = new SavedFolder(disk, options.Cluster.Name, seams.Time, logger);
            DiskLog = new DiskLog(
                folder,
                new LogContent(Roster, Routing, Store, seams.Time),
                seams.Application,
                seams.Time,
                seams.Random,
                logger
            );
            var loader = new FileLoader(folder, DiskLog, Roster, Routing, Store, Cleaner, clock, restart, seams.Time, seams.Random, logger);
            WarmStart = new WarmStart(
                Routing,
                PeerClient,
                StartBarrier,
                Roster,
                RosterExchange,
                loader,
                DiskLog,
                Store,
                restart,
                seams.Time,
                logger
            );
            OwnSave = new NodeSave(DiskLog, loader, seams.Time);
        }

        Save = OwnSave is not null || Routing.Current.IsClient ? new ClusterSave(Routing, PeerClient, OwnSave, clock, seams.Time) : null;

        Messages = new MessageBus(Routing, PeerClient, SilentClients, Writes, Cleaner, seams.Time, replication.Timeout, logger);

        // The ways in. They come last, because they use the parts above.
        ReadFailures = new ReadFailurePolicy(replication);
        Gate = new StartGate(options.Cluster, ReadFailures);
        Lifecycle = new EngineLifecycle(this);
        Router = RequestRoutes.Create(this);
        Entries = new EngineEntries(this);
        Topology = new EngineTopology(this);

        ChangeRound NewRound(IReadOnlyList<PendingChange> batch) =>
            new(
                batch,
                Routing,
                Store,
                ReplicaWrites,
                PeerClient,
                PauseDetector,
                OwnerLease,
                Outdated,
                NearDirectory,
                RunningWrites,
                clock,
                time,
                replication
            );
    }

    /// <summary>The entries of the cluster, for all features.</summary>
    public IEntries Entries { get; }

    /// <summary>The members and the slot map, for all features.</summary>
    public ITopology Topology { get; }

    /// <summary>Answers the requests of other nodes.</summary>
    public RequestRouter Router { get; }

    /// <summary>Joins, leaves and stops.</summary>
    public EngineLifecycle Lifecycle { get; }

    public DistCacheOptions Options { get; }

    public EngineSeams Seams { get; }

    public MemoryBudget Budget { get; }

    public EntryStore Store { get; }

    /// <summary>Holds the near copies; null if this node keeps none.</summary>
    public EntryStore? NearStore { get; }

    public BackgroundTasks Tasks { get; }

    public DepartedMembers Departed { get; }

    public RoutingManager Routing { get; }

    public MembershipLink Membership { get; }

    public PeerClient PeerClient { get; }

    public ReleaseGate Releases { get; }

    public PauseDetector PauseDetector { get; }

    public NearCopies NearCopies { get; }

    public NearCopyRecall NearRecall { get; }

    public NearCopyDirectory NearDirectory { get; }

    public ReplicaLeases ReplicaLeases { get; }

    public OwnerLease OwnerLease { get; }

    public LeaseArbiter Arbiter { get; }

    public RunningWrites RunningWrites { get; } = new();

    public ReplicaWriteHandler ReplicaWrites { get; }

    public WriteCoordinator Writes { get; }

    public LoneWriter LoneWriter { get; }

    public PrefixCleaner Cleaner { get; }

    public SilentClients SilentClients { get; }

    public AccessSync Accesses { get; }

    public ReadResponder Responder { get; }

    public ReadCoordinator Reads { get; }

    public EntryReader Reader { get; }

    public ChangeLeader Leader { get; }

    public ChangeCoordinator Changes { get; }

    public UpdateTurns UpdateTurns { get; }

    public LockCoordinator Locks { get; }

    public LateRelease LateRelease { get; }

    public LockWaiters LockWaiters { get; }

    public LockWitness LockWitness { get; }

    public LockQuorum LockQuorum { get; }

    public SilentOwnerProbe SilentOwnerProbe { get; }

    public SlotSync SlotSync { get; }

    public LaggingMembers Lagging { get; }

    public OutdatedCopies Outdated { get; }

    public OutdatedCopyRemover OutdatedRemover { get; }

    public AntiEntropy AntiEntropy { get; }

    public SlotRebalancer Rebalancer { get; }

    public SlotHandoff Handoff { get; }

    public SplitBrainResolver SplitBrain { get; }

    public StaleServerWatch StaleServers { get; }

    public ClockCorrection ClockCorrection { get; }

    public SafeShutdownCheck ShutdownCheck { get; }

    public StartBarrier StartBarrier { get; }

    /// <summary>Writes the entries to disk; null if this node saves nothing.</summary>
    public DiskLog? DiskLog { get; }

    /// <summary>Reads back what this node saved; null if it saves nothing.</summary>
    public WarmStart? WarmStart { get; }

    /// <summary>Writes a snapshot on request; null if this node saves nothing.</summary>
    public NodeSave? OwnSave { get; }

    /// <summary>Saves the entries of all servers; null on a server that saves nothing.</summary>
    public ClusterSave? Save { get; }

    /// <summary>Knows which saved files exist in the cluster. Nodes without a folder keep it too.</summary>
    public RosterKeeper Roster { get; }

    public RosterExchange RosterExchange { get; }

    public MessageBus Messages { get; }

    public ReadFailurePolicy ReadFailures { get; }

    public StartGate Gate { get; }

    /// <summary>The current numbers for metrics and health checks.</summary>
    public NodeStatistics ReadStatistics()
    {
        var entries = Store.Statistics;
        var nearCopies = NearStore?.Statistics ?? default;
        var routing = Routing.Current;
        return new NodeStatistics(
            routing.View.Self.Name.ToString(),
            entries.Entries,
            entries.Tombstones,
            entries.TombstoneBytes,
            entries.Bytes + nearCopies.Bytes,
            Options.Memory.SizeLimit,
            [.. routing.View.Members.Select(static member => member.State)],
            routing.Import.PendingSlots().Count,
            nearCopies.Hits,
            entries.ProtectedBytes,
            Store.ProtectedLimit,
            Store.Tier?.Statistics
        );
    }

    /// <summary>Frees the memory of the entries. Stop the node first.</summary>
    public void Dispose()
    {
        Store.Dispose();
        NearStore?.Dispose();
    }
}
