using DistCache.Near;
using DistCache.Replication;
using DistCache.Routing;

namespace DistCache.Engine;

/// <summary>The part of the engine that reads and writes entries and runs atomic operations, with the near copies and the leases.</summary>
internal sealed class DataPath
{
    private readonly NodeContext _context;

    public DataPath(
        NodeContext context,
        EngineSeams seams,
        NearOptions near,
        EngineMemory memory,
        DepartedMembers departed,
        PauseDetector pauseDetector,
        IChangeQueues changeQueues
    )
    {
        _context = context;
        var (routing, store, peerClient, tasks, clock, time, replication, _) = context;
        Copies = new CopyTracking(context, departed);

        // Near copies and replica reads.
        var agreement = new SlotMapAgreement(peerClient);
        var leases = new HeldLeases(routing, agreement, peerClient, time, replication, near.Expiration);
        NearCopies = new NearCopies(routing, leases, new NearBuckets(memory.Budget.NearTables), memory.NearStore, time);
        var replicaReads = new ReplicaReads(routing, leases, NearCopies, store, time);
        NearRecall = new NearCopyRecall(routing, agreement, leases, peerClient, time, replication.Timeouts);
        NearDirectory = new NearCopyDirectory(routing, agreement, NearCopies, NearRecall, peerClient, clock, time, replication.Timeouts);

        // The leases of owners and replicas.
        var comparison = new ReplicaComparison(Copies.SlotSync, Copies.Hints, Copies.Outdated, Copies.Stable, time, replication.Timeouts);
        ReplicaLeases = new ReplicaLeases(routing, comparison, tasks, time, replication.Timeouts);
        OwnerLease = new OwnerLease(peerClient, time, replication.Timeouts);
        Arbiter = new LeaseArbiter(routing, peerClient, time, replication.Timeouts);
        var hedgeDelay = new HedgeDelay(replication.Timeouts.Lease);
        var stalled = new StalledOwners(routing, agreement, Arbiter, Copies.Hints, hedgeDelay, peerClient, tasks, time, replication);

        // Writes.
        ReplicaWrites = new ReplicaWriteHandler(
            routing,
            store,
            peerClient,
            stalled,
            Copies.Hints,
            NearDirectory,
            ReplicaLeases,
            RunningWrites,
            pauseDetector,
            clock,
            time,
            replication
        );
        Writes = new WriteCoordinator(
            routing,
            ReplicaWrites,
            peerClient,
            NearCopies,
            NearDirectory,
            stalled,
            new BackPressure(routing, store, peerClient, stalled, tasks, time, replication),
            RunningWrites,
            clock,
            time,
            replication
        );
        LoneWriter = new LoneWriter(routing, store, Writes, Copies.Hints, NearCopies, clock, time, replication);
        SilentClients = new SilentClients(routing, peerClient, tasks, time, replication.Timeouts);
        Cleaner = new PrefixCleaner(
            routing,
            store,
            NearCopies,
            leases.Clears,
            SilentClients,
            peerClient,
            Writes.Order,
            clock,
            tasks,
            time,
            replication
        );

        // Reads.
        Judge = new ReadJudge(routing, replication);
        var repair = new ReadRepair(routing, ReplicaWrites, peerClient, Copies.Stable, replication);
        Accesses = new AccessSync(routing, store, peerClient, tasks, time, replication);
        Responder = new ReadResponder(
            routing,
            store,
            Accesses,
            pauseDetector,
            OwnerLease,
            Copies.Outdated,
            NearDirectory,
            time,
            replication
        );
        Reads = new ReadCoordinator(
            routing,
            store,
            peerClient,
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
            routing,
            Reads,
            Responder,
            NearCopies,
            replicaReads,
            Accesses,
            pauseDetector,
            OwnerLease,
            time,
            mayClockJump: time != seams.Time
        );

        // Atomic operations.
        var nextEntryWriter = new NextEntryWriter(context, ReplicaWrites, NearDirectory);
        var commitWriter = new CommitWriter(context, nextEntryWriter, ReplicaWrites, NearDirectory);
        var commitRound = new CommitRound(
            context,
            part => NewPresent(part.Key, isUse: part.IsWrite),
            nextEntryWriter,
            commitWriter,
            stalled,
            pauseDetector,
            RunningWrites
        );
        var retryTurns = new RetryTurns(time, replication.Timeouts);
        Leader = new ChangeLeader(
            NewRound,
            new CommitTurns(commitRound, retryTurns, time, replication.Timeouts).RunAsync,
            changeQueues,
            routing,
            RunningWrites,
            retryTurns
        );
        Changes = new ChangeCoordinator(
            routing,
            Leader,
            Writes,
            replicaReads,
            RunningWrites,
            peerClient,
            clock,
            time,
            replication,
            context.IsLocalCache
        );
        UpdateTurns = new UpdateTurns(time, replication.Timeouts);

        ChangeRound NewRound(IReadOnlyList<PendingChange> batch) =>
            new(batch, context, NewPresent(batch[0].Request.Key), nextEntryWriter, pauseDetector, RunningWrites);

        PresentEntry NewPresent(ReadOnlyMemory<byte> key, bool isUse = true) =>
            new(key, context, OwnerLease, Copies.Outdated, ReplicaWrites.Overtaken) { IsUse = isUse };
    }

    public CopyTracking Copies { get; }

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

    public ReadJudge Judge { get; }

    public EntryReader Reader { get; }

    public ChangeLeader Leader { get; }

    public ChangeCoordinator Changes { get; }

    public UpdateTurns UpdateTurns { get; }

    /// <summary>No read or write of a caller on this node is in progress.</summary>
    public bool IsIdle => Reads.IsIdle && RunningWrites.IsIdle;

    /// <summary>The node has stopped. Only a node that was alone, and saves no entries, still takes writes then.</summary>
    public bool RefusesWrites => RunningWrites.IsClosed && !LoneWriter.TakesWrites;

    public void AddRoutes(RequestRouter router, RequestGuards guards) => new DataRoutes(_context, this, guards).AddTo(router);

    public void Start()
    {
        Cleaner.Start();
        Accesses.Start();
    }

    public void FollowMembers()
    {
        Accesses.Follow(_context.Routing.Current.View);
        NearRecall.FollowMembers();
    }

    /// <summary>Callers get no more answers from other nodes, and their writes are refused. Running operations continue.</summary>
    /// <param name="savesEntries">This node has a persistence folder.</param>
    public void Stop(bool savesEntries)
    {
        Reads.Close();
        NearCopies.Close();
        RunningWrites.Close();
        if (savesEntries)
        {
            // The last records go to disk now. What this node acknowledged alone after that would be lost.
            LoneWriter.Close();
        }
    }
}
