using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Routing;

namespace DistCache.Engine;

/// <summary>The part of the engine that acquires, witnesses and releases locks. Its background work ends with the node's tasks.</summary>
internal sealed class LockPart
{
    private readonly RoutingManager _routingManager;

    public LockPart(NodeContext context, EngineSeams seams, DataPath data, LockWaiters waiters)
    {
        var (routing, _, peerClient, tasks, clock, time, replication, _) = context;
        _routingManager = routing;
        LocksOutliveProcess = seams.EntriesOutliveProcess;
        Waiters = waiters;
        Coordinator = new LockCoordinator(routing, data.Changes, data.RunningWrites, tasks, clock);
        LateRelease = new LateRelease(routing, data.RunningWrites, seams.ConnectAfterStop, clock, time, replication);
        Witness = new LockWitness(routing, peerClient, tasks, time, replication);
        Quorum = new LockQuorum(routing, Witness, peerClient, tasks, clock, time, replication);
    }

    /// <summary>A lock can outlive this process, on other nodes or in files.</summary>
    public bool LocksOutliveProcess { get; }

    public LockWaiters Waiters { get; }

    public LockCoordinator Coordinator { get; }

    public LateRelease LateRelease { get; }

    public LockWitness Witness { get; }

    public LockQuorum Quorum { get; }

    public void AddRoutes(RequestRouter router)
    {
        router.Add<LockTurnRequest>((_, turn) => Waiters.Handle(turn));
        router.Add<WitnessRequest>((_, witness) => Witness.Handle(witness));
        router.Add<WitnessRecordsRequest>((_, records) => Witness.Handle(records));
    }

    public void Start()
    {
        if (!_routingManager.Current.IsClient)
        {
            Witness.Start();
        }
    }
}
