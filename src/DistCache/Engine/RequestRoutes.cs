using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Restart;

namespace DistCache.Engine;

/// <summary>Which part answers which request of another node, and when this node refuses. The membership gets all other requests.</summary>
internal sealed class RequestRoutes(CacheEngine engine)
{
    private static readonly PeerFault PossiblyStale = new(FaultKind.Failed, "This node was paused and is still validating its data.");

    private static readonly PeerFault StillStarting = new(FaultKind.Failed, "This node is still reading the entries that it saved.");

    private static readonly PeerFault PartitionedForTooLong = new(
        FaultKind.Failed,
        "Partitioned for at least 7/8 of TombstoneLifetime: one side must reset and rejoin."
    );

    /// <summary>
    /// Before it has joined, this node's slot map has only itself. It would answer "not found" for every key to nodes that remember its
    /// earlier incarnation.
    /// </summary>
    private bool IsOpen => engine.Lifecycle.IsOpen;

    private bool IsReadingFiles => engine.WarmStart is { HasRead: false };

    public static RequestRouter Create(CacheEngine engine)
    {
        var (router, routes) = (new RequestRouter(engine.PauseDetector, engine.Membership), new RequestRoutes(engine));
        routes.AddEntries(router);
        routes.AddLocks(router);
        routes.AddRepair(router);
        routes.AddLeases(router);
        routes.AddRestart(router);
        routes.AddMessages(router);
        return router;
    }

    private void AddEntries(RequestRouter router)
    {
        var replicaWrites = engine.ReplicaWrites;
        var patches = new PatchReceiver(engine.Routing, engine.Store, engine.Leader, replicaWrites);
        router.AddAwaited<ReadRequest>(ReadAsync, SenderIsNotStale);
        router.Add<TouchRequest>((_, touch) => engine.Accesses.Handle(touch), SenderIsNotStale);
        router.AddAwaited<WriteRequest>((_, write) => WriteAsync(write), SenderIsNotStale);
        router.AddAwaited<ReplicateRequest>((from, copy) => ReplicateAsync(Sender(from), copy), SenderIsNotStale);
        router.AddAwaited<RoomRequest>((_, room) => engine.Writes.Pressure.HandleAsync(room));
        router.AddAwaited<IncrementRequest>(LeadAsync, SenderIsNotStale);
        router.AddAwaited<CompareAndSetRequest>(LeadAsync, SenderIsNotStale);
        router.AddAwaited<PermitRequest>(LeadAsync, SenderIsNotStale);
        router.AddAwaited<ChangeCopyRequest>((from, copy) => replicaWrites.HandleAsync(Sender(from), copy), SenderIsNotStale);
        router.AddAwaited<PatchRequest>((from, patch) => patches.HandleAsync(from, patch, IsOpen), SenderIsNotStale);
        router.AddAwaited<PatchCopyRequest>((from, patch) => patches.HandleAsync(Sender(from), patch), SenderIsNotStale);
        router.Add<ClearRequest>((_, clear) => engine.Cleaner.Handle(clear), SenderIsNotStale);
        router.Add<ClearedRequest>((_, cleared) => engine.Cleaner.Handle(cleared), SenderIsNotStale);
    }

    private void AddLocks(RequestRouter router)
    {
        router.Add<LockTurnRequest>((_, turn) => engine.LockWaiters.Handle(turn));
        router.Add<WitnessRequest>((_, witness) => engine.LockWitness.Handle(witness));
        router.Add<WitnessRecordsRequest>((_, records) => engine.LockWitness.Handle(records));
    }

    private void AddRepair(RequestRouter router)
    {
        router.Add<SlotInventoryRequest>(ListSlots, WarmStartIsFinished);
        router.AddAwaited<TransferRequest>(TransferAsync, SenderIsNotStale, WarmStartIsFinished, DataIsValid);
        router.Add<CompareRequest>((_, compare) => engine.SlotSync.Handle(compare), SenderIsNotStale, WarmStartIsFinished);
        router.Add<DigestRequest>((_, digest) => engine.SlotSync.Handle(digest), SenderIsNotStale, WarmStartIsFinished);
    }

    private void AddLeases(RequestRouter router)
    {
        router.Add<OwnerLeaseRequest>((from, _) => engine.Arbiter.Grant(from.Name));
        router.AddAwaited<SuspendRequest>((_, suspend) => engine.Arbiter.HandleAsync(suspend));
        router.AddAwaited<LeaseRequest>((from, lease) => GrantAsync(Sender(from), lease));
        router.Add<DropRequest>((from, drop) => engine.NearCopies.Handle(Sender(from), drop));
        router.Add<RecallRequest>(engine.NearRecall.Handle);
    }

    private void AddRestart(RequestRouter router)
    {
        router.Add<SaveRequest>((_, save) => engine.OwnSave?.Handle(save) ?? ClusterSave.NoFolder);
        router.AddAwaited<RosterRequest>((_, roster) => ExchangeRosterAsync(roster), SenderIsNotStale);
        router.Add<StartStateRequest>(
            (_, _) =>
                engine.WarmStart?.ReportState()
                ?? new StartStateReply(IsOpen ? StartPhase.Finished : StartPhase.Empty, engine.Routing.Current.View.Self.Name, 0, [])
        );
    }

    private void AddMessages(RequestRouter router)
    {
        router.Add<EnvelopesRequest>((_, batch) => engine.Messages.Handle(batch));
        router.Add<PublishRequest>((_, publish) => engine.Messages.Handle(publish));
        router.Add<KeysChangedRequest>((_, keys) => engine.Messages.Handle(keys));
        router.Add<LastNumbersRequest>((_, last) => engine.Messages.Handle(last));
    }

    /// <summary>After a long partition the sender may have entries whose tombstones are gone here.</summary>
    private PeerFault? SenderIsNotStale(NodeIdentity from) => engine.Departed.IsStale(from) ? PartitionedForTooLong : null;

    private PeerFault? WarmStartIsFinished(NodeIdentity _) => engine.WarmStart is { IsFinished: false } ? StillStarting : null;

    private PeerFault? DataIsValid(NodeIdentity _) => engine.Routing.Current.IsDataPossiblyStale ? PossiblyStale : null;

    private NodeIdentity Sender(NodeIdentity connected) => engine.NearRecall.Senders.Of(connected);

    /// <summary>A primary that may lack writes cannot vouch for near copies and replicas.</summary>
    private async ValueTask<PeerReply> GrantAsync(NodeIdentity to, LeaseRequest lease) =>
        await engine.OwnerLease.ConfirmAsync(engine.Routing.Current).ConfigureAwait(false)
            ? engine.ReplicaLeases.Extend(to, lease, engine.NearDirectory.Grant(to, lease))
            : LeaseReply.None;

    private async ValueTask<PeerReply> ReadAsync(NodeIdentity from, ReadRequest read)
    {
        if (engine.Lagging.All.Count > 0)
        {
            engine.Lagging.NoteRead(Sender(from));
        }

        return read.AsHolder switch
        {
            true when IsReadingFiles => StillStarting,
            false when !IsOpen => ReadResponder.NotMine(engine.Routing.Current),
            _ => WithDoubt(await engine.Responder.HandleAsync(read).ConfigureAwait(false), read.Key.Span),
        };
    }

    private PeerReply WithDoubt(PeerReply reply, ReadOnlySpan<byte> key) =>
        reply is ReadReply { Outcome: not ReadOutcome.Hit } miss && (engine.Changes.HasSilentOwners(key) || engine.Changes.MayReturn(key))
            ? miss with
            {
                IsInDoubt = true,
            }
            : reply;

    private ValueTask<PeerReply> ReplicateAsync(NodeIdentity from, ReplicateRequest copy) =>
        engine.Outdated.Refuses(from, copy)
            ? new(new ReplicateReply(ReplicateOutcome.Refused, default, engine.Routing.Current.SlotMap.Hash))
            : engine.ReplicaWrites.HandleAsync(from, copy);

    private SlotInventoryReply ListSlots(NodeIdentity from, SlotInventoryRequest request)
    {
        var reply = engine.SlotSync.Handle(request) with { Silent = engine.Routing.Silent.Report() };

        // The member would take a slot that is empty here for imported, and answer with its outdated copies.
        reply.Held.UnionWith(engine.Outdated.UncheckedSlots(Sender(from)));
        return engine.Lagging.AddTo(reply);
    }

    private ValueTask<PeerReply> WriteAsync(WriteRequest write)
    {
        // A node that has the writer's slot map knows all owners, so it can coordinate while it still waits for a silent seed. A slot map
        // with this node alone proves nothing: each node begins with one.
        var routing = engine.Routing.Current;
        var mayCoordinate = IsOpen || (write.SlotMapHash == routing.SlotMap.Hash && routing.Owners.Length > 1 && !IsReadingFiles);
        return mayCoordinate
            ? engine.ReplicaWrites.HandleAsync(write)
            : new(new WriteReply(WriteOutcome.NotMine, routing.SlotMap.Hash, NeededCopies: 0, Copies: 0));
    }

    private async ValueTask<PeerReply> TransferAsync(NodeIdentity from, TransferRequest transfer)
    {
        await (transfer.SkipsValues ? default : engine.Handoff.SoleCopies.GiveWayAsync()).ConfigureAwait(false);

        // This node may have been paused during that wait.
        engine.PauseDetector.CheckForPause();
        return SenderIsNotStale(from)
            ?? DataIsValid(from)
            ?? await engine.Rebalancer.HandleAsync(Sender(from), transfer).ConfigureAwait(false);
    }

    private async ValueTask<PeerReply> ExchangeRosterAsync(RosterRequest request)
    {
        var isSynced = request.WantsSync && engine.DiskLog is { } log && await log.SyncAsync().ConfigureAwait(false);
        return engine.RosterExchange.Handle(request) with { IsSynced = isSynced };
    }

    private ValueTask<PeerReply> LeadAsync(NodeIdentity from, ChangeRequest change) => engine.Leader.HandleAsync(from, change, IsOpen);
}
