using System.Buffers;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Guarding;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// Handles writes at an owner, for callers on this node and for other nodes. It stores a copy; or, as the acting primary, it coordinates
/// the write: stores the entry, sends it to all other owners, and reports how many copies exist.
/// </summary>
internal sealed class ReplicaWriteHandler(
    NodeContext context,
    StalledOwners stalled,
    HintedHandoff hints,
    NearCopyDirectory nearDirectory,
    ReplicaLeases replicaLeases,
    RunningWrites runningWrites
)
{
    private readonly RoutingManager _routingManager = context.Routing;
    private readonly EntryStore _store = context.Store;
    private readonly PeerClient _peerClient = context.PeerClient;
    private readonly PauseDetector _pauseDetector = context.PauseDetector;
    private readonly HybridClock _clock = context.Clock;
    private readonly TimeProvider _time = context.Time;
    private readonly ReplicationOptions _options = context.Replication;

    /// <summary>
    /// The versions of the last atomic operations that this node has stored, each with the version that it was made from.
    /// </summary>
    public RecentVersions<EntryVersion> MadeFrom { get; } = new();

    /// <summary>Decides whether this node may acknowledge writes.</summary>
    public AnsweringMembers Answering { get; } = new(context);

    /// <summary>The writes that raced with an atomic operation on the same key.</summary>
    public OvertakenWrites Overtaken { get; } = new();

    /// <summary>Coordinates a write for another node.</summary>
    public async ValueTask<PeerReply> HandleAsync(WriteRequest request)
    {
        await HoldUpBacklogAsync(request.Value.Length).ConfigureAwait(false);
        var routing = _routingManager.Current;
        var slot = Slot.Of(request.Key.Span);
        return routing.RoleOf(slot) == SlotRole.NonOwner
            ? new WriteReply(WriteOutcome.NotMine, routing.SlotMap.Hash, 0, 0)
            : await LeadAsync(routing, slot, request, _options.Timeouts.ForValue(request.Value.Length).Operation + request.ExtraTime)
                .ConfigureAwait(false);
    }

    /// <summary>
    /// Stores a copy, and replies when no member can serve a stale value under a lease from this node. It also waits if this node already
    /// had the version, because the drops for that version may still be in flight.
    /// </summary>
    public ValueTask<PeerReply> HandleAsync(NodeIdentity from, ReplicateRequest copy) =>
        _store.Tier is not null && IsBackground(copy) ? StoreWithCapacityAsync(from, copy)
        : HoldUpBacklogAsync(copy.Entry.Value.Length) is { IsCompleted: false } capacity ? StoreAfterAsync(capacity, from, copy)
        : StoreAndReplyAsync(from, copy);

    /// <summary>Read repairs and earlier releases do not mark their copies. Then the age of the version decides.</summary>
    private bool IsBackground(ReplicateRequest copy) => copy.IsBackground || (!copy.WaitsForAllOwners && !IsUnderWay(copy.Entry));

    /// <summary>No caller waits for the copies of a handoff or a repair, so they may wait for the disk tier.</summary>
    private async ValueTask<PeerReply> StoreWithCapacityAsync(NodeIdentity from, ReplicateRequest copy)
    {
        var capacity = _store.WaitForCapacityAsync(copy.Entry.Value.Length);
        await capacity
            .WaitAsync(_options.Timeouts.PrimaryReply + (copy.ExtraTime / 2), _time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // Storing the copy without capacity would evict an acknowledged entry. After a fault the sender keeps the copy and offers it again.
        return capacity.IsCompleted
            ? await StoreAndReplyAsync(from, copy).ConfigureAwait(false)
            : new PeerFault(FaultKind.Failed, "The disk tier has not made room in time.");
    }

    /// <summary>
    /// Writes to a paused owner stop waiting for credit, and all arrive at once when the pause ends. So for a moment after a pause, writes
    /// wait for the disk tier here.
    /// </summary>
    private Task HoldUpBacklogAsync(int valueLength) =>
        _store.Tier is { } tier && valueLength > 0 && _pauseDetector.SinceLastPause is { } since && since < _options.Timeouts.PrimaryReply
            ? tier.TryWaitForCapacityAsync(valueLength, _options.Timeouts.PrimaryReply - since, place: null)
            : Task.CompletedTask;

    private async ValueTask<PeerReply> StoreAfterAsync(Task capacity, NodeIdentity from, ReplicateRequest copy)
    {
        await capacity.ConfigureAwait(false);
        return await StoreAndReplyAsync(from, copy).ConfigureAwait(false);
    }

    private ValueTask<PeerReply> StoreAndReplyAsync(NodeIdentity from, ReplicateRequest copy)
    {
        var key = copy.Entry.Key.Span;
        var reply = Handle(copy, from.Origin);
        var dropped = nearDirectory.DropAsync(
            key,
            Slot.Of(key),
            isLeading: false,
            copy.DropsOwnNearCopy ? (from, copy.Entry.Version) : null,
            isRepair: copy.IsBackground
        );
        return ReplyAfterAsync(dropped, copy.WaitsForAllOwners ? Task.CompletedTask : RevokeOthersAsync(key, from), reply);
    }

    /// <inheritdoc cref="HandleAsync(NodeIdentity, ReplicateRequest)"/>
    public ValueTask<PeerReply> HandleAsync(NodeIdentity from, AtomicCopyRequest copy) =>
        ReplyToAtomicAsync(from, copy.Entry.Key.Span, Handle(copy));

    /// <summary>
    /// Returns the reply to the copy of an atomic operation when no member can serve a stale value under a lease from this node.
    /// </summary>
    public ValueTask<PeerReply> ReplyToAtomicAsync(NodeIdentity from, ReadOnlySpan<byte> key, ReplicateReply reply)
    {
        return ReplyAfterAsync(nearDirectory.DropAsync(key, Slot.Of(key), isLeading: false), RevokeOthersAsync(key, from), reply);
    }

    /// <summary>Completes when the replicas that these copies have not reached no longer answer reads themselves.</summary>
    public Task RevokeUnreachedAsync(ReplicaWriter copies) => replicaLeases.RevokeAsync(copies.Entry.Key.Span, copies.HasReached);

    private Task RevokeOthersAsync(ReadOnlySpan<byte> key, NodeIdentity sender) =>
        replicaLeases.RevokeAsync(key, replica => replica.Record.Identity == sender);

    private static ValueTask<PeerReply> ReplyAfterAsync(Task dropped, Task revoked, ReplicateReply reply)
    {
        return dropped.IsCompletedSuccessfully && revoked.IsCompleted ? new(reply) : WaitAsync(dropped, revoked, reply);

        static async ValueTask<PeerReply> WaitAsync(Task dropped, Task revoked, PeerReply reply)
        {
            await dropped.ConfigureAwait(false);
            await revoked.ConfigureAwait(false);
            return reply;
        }
    }

    /// <summary>Stores a copy that another node has sent.</summary>
    /// <param name="request">The copy.</param>
    /// <param name="sender">The origin of the sender's versions.</param>
    public ReplicateReply Handle(ReplicateRequest request, uint sender = 0)
    {
        var entry = request.IsBackground ? WithAge(request.Entry) : request.Entry;
        if (Refuse(entry, request.IsTemporary) is { } refusal)
        {
            return refusal;
        }

        // A write that is rejected for lack of capacity must leave the older value as it is.
        var isNew = !_store.IsEvictable(entry.Key.Span) && entry.Version.Origin == sender && IsUnderWay(entry);
        var outcome = (isNew ? Apply(entry, out var held) : StoreCopy(entry, out held)) switch
        {
            ApplyOutcome.Applied => ReplicateOutcome.Applied,
            ApplyOutcome.Older when IsIncluded(entry.Version, held, isFromWriter: entry.Version.Origin == sender) =>
                ReplicateOutcome.Applied,
            ApplyOutcome.Older => ReplicateOutcome.Older,
            _ => ReplicateOutcome.Refused,
        };

        // Reply with the current slot map. A node that imports the slot under a later slot map then finds this copy here, or else the
        // writer learns of that slot map.
        return new ReplicateReply(outcome, held, _routingManager.Current.SlotMap.Hash);
    }

    /// <summary>Whether the caller of this write may still wait for it.</summary>
    private bool IsUnderWay(EntryRecord entry) =>
        (_clock.Current - entry.Version.Clock) >> HybridClock.CounterBits
        < _options.Timeouts.ForValue(entry.Value.Length).Operation.TotalMilliseconds;

    /// <summary>The rejection of a copy that this node must not store; null if it may.</summary>
    private ReplicateReply? Refuse(EntryRecord entry, bool isTemporary)
    {
        var routing = _routingManager.Current;
        if ((!isTemporary || routing.IsClient) && routing.RoleOf(Slot.Of(entry.Key.Span)) == SlotRole.NonOwner)
        {
            Metrics.ReplicaRefused("not_mine");
            return new ReplicateReply(ReplicateOutcome.NotMine, default, routing.SlotMap.Hash);
        }

        if (!_clock.TryMerge(entry.Version.Clock))
        {
            Metrics.ReplicaRefused("future_version");
            return new ReplicateReply(ReplicateOutcome.Refused, default, routing.SlotMap.Hash);
        }

        return null;
    }

    /// <summary>
    /// Whether the held entry is the result of atomic operations that were computed from this write. The write has then taken effect, and a
    /// retry by its writer would undo the operations.
    /// </summary>
    private bool IsIncluded(EntryVersion written, EntryVersion held, bool isFromWriter) =>
        IsMadeFrom(held, written) || (isFromWriter && !Overtaken.TryRefuse(written));

    /// <summary>
    /// Follows the atomic operations back to the write. Comparing versions is not enough: a writer whose clock is behind gives a new write
    /// a lower version than earlier operations have.
    /// </summary>
    private bool IsMadeFrom(EntryVersion held, EntryVersion written)
    {
        var version = TraceBack(held, written);

        // If the trail ends at an atomic operation whose copy has not arrived here, that operation may have been computed from the write.
        return version == written || (version > written && version != held && _routingManager.Current.IsAtomicWrite(version));
    }

    /// <summary>Follows <see cref="MadeFrom"/> until the version is at most <paramref name="limit"/>, or its source is unknown.</summary>
    public EntryVersion TraceBack(EntryVersion version, EntryVersion limit)
    {
        while (version > limit && MadeFrom.TryGet(version, out var source) && source < version)
        {
            version = source;
        }

        return version;
    }

    /// <summary>
    /// Stores the copy of an atomic operation that another node leads, unless this node has a third node's version that the operation was
    /// not made from.
    /// </summary>
    public ReplicateReply Handle(AtomicCopyRequest request, Admission admission = Admission.Copy)
    {
        var entry = request.Entry;
        if (Refuse(entry, request.IsTemporary) is { } refusal)
        {
            return refusal;
        }

        if (MadeFrom.TryGet(entry.Version, out _))
        {
            // The request is a duplicate. This node may have computed another atomic operation from the entry by now, so a rejection would
            // be wrong.
            return new ReplicateReply(ReplicateOutcome.Applied, entry.Version, _routingManager.Current.SlotMap.Hash);
        }

        // Two kinds of held versions are not a conflict. The leader's own versions are earlier attempts of this atomic operation, or later
        // operations that have overtaken it. And a held operation that was computed from an older version than request.MadeFrom has failed:
        // otherwise its leader would have got request.MadeFrom from an owner.
        var outcome = Store(entry, new ReplaceCondition(request.MadeFrom, entry.Version.Origin), admission, out var held);
        while (outcome == ApplyOutcome.Older && held < entry.Version && MadeFrom.TryGet(held, out var source) && source < request.MadeFrom)
        {
            outcome = Store(entry, new ReplaceCondition(held), admission, out held);
        }

        if (outcome == ApplyOutcome.Applied)
        {
            RememberAtomicWrite(entry, request.MadeFrom);
        }

        var isStored = outcome == ApplyOutcome.Applied || (outcome == ApplyOutcome.Older && held.Origin == entry.Version.Origin);
        var result =
            isStored ? ReplicateOutcome.Applied
            : outcome == ApplyOutcome.Older ? ReplicateOutcome.Older
            : ReplicateOutcome.Refused;
        return new ReplicateReply(result, held, _routingManager.Current.SlotMap.Hash);
    }

    /// <summary>
    /// Adds a stored atomic operation to <see cref="MadeFrom"/>. Keys without plain writes are left out, because their many operations
    /// would displace all others. A duplicate of their copy loses against the stored version.
    /// </summary>
    public void RememberAtomicWrite(EntryRecord entry, EntryVersion madeFrom)
    {
        if (!KeySpaces.Has(entry.Key.Span, KeyTraits.AtomicOnly))
        {
            MadeFrom.GetOrAdd(entry.Version, madeFrom);
        }
    }

    /// <summary>Releases up to 0.5 send no age. The last use of a sliding expiration, or else the last write, takes its place.</summary>
    public EntryRecord WithAge(EntryRecord moved)
    {
        if (moved.Age is not null)
        {
            return moved;
        }

        var sinceWrite = (long)(_clock.Current - moved.Version.Clock) >> HybridClock.CounterBits;
        var age = EntryAge.Of(moved.Remaining.Window > 0 ? moved.Remaining.Idle : sinceWrite);
        return moved with { Age = age with { Segment = (byte)Segment.Probation } };
    }

    /// <summary>Stores a copy from an import or a repair, and begins to invalidate older versions at lease holders.</summary>
    public ApplyOutcome Take(EntryRecord entry, out EntryVersion held)
    {
        var outcome = StoreCopy(entry, out held, isImport: entry.Age is not null);
        if (outcome != ApplyOutcome.Older)
        {
            nearDirectory.DropAsync(entry.Key.Span, Slot.Of(entry.Key.Span), isLeading: false, isRepair: true).Forget();
            replicaLeases.RevokeAsync(entry.Key.Span).Forget();
        }

        return outcome;
    }

    /// <summary>
    /// Stores a copy that other nodes have too. If it is too large for this node, a tombstone replaces the older version here, as if the
    /// copy had been evicted. If the entry must not be evicted, the tombstone gets a version just below the entry's. This node then still
    /// lacks the copy, and accepts it when there is capacity. An import does the same, so that the holder's handoff learns of the
    /// rejection.
    /// </summary>
    private ApplyOutcome StoreCopy(EntryRecord entry, out EntryVersion held, bool isImport = false)
    {
        var outcome = Store(entry, ReplaceCondition.None, Admission.Copy, out held);
        if (outcome != ApplyOutcome.TooLarge)
        {
            return outcome;
        }

        var isEvictable = _store.IsEvictable(entry.Key.Span);
        if (isEvictable || held != default)
        {
            var lifetime = new RemainingTime((long)_options.TombstoneLifetime.TotalMilliseconds, 0, 0);
            var version = isEvictable && !isImport ? entry.Version : entry.Version.Previous();
            Apply(entry with { Version = version, Remaining = lifetime, Flags = EntryFlags.Tombstone, Value = default }, out held);
        }

        Metrics.ReplicaRefused("too_large");
        return outcome;
    }

    /// <summary>Stores a new write. The caller must then drop the near cache entries of its key.</summary>
    public ApplyOutcome Apply(EntryRecord entry, out EntryVersion held)
    {
        if (Invariants.AreChecked)
        {
            Invariants.Assert(
                entry.Version.Clock <= _clock.Current || _clock.IsTooFarAhead(entry.Version.Clock),
                "The clock has passed the version of each new write, so this node's next write is higher."
            );
        }

        return Store(entry, ReplaceCondition.None, Admission.New, out held);
    }

    private ApplyOutcome Store(EntryRecord entry, in ReplaceCondition condition, Admission admission, out EntryVersion held)
    {
        var now = _time.GetUtcNow().ToUnixTimeMilliseconds();
        var info = new EntryInfo(entry.Version, entry.Remaining.ToExpiration(now), entry.Remaining.ToLastAccess(now), entry.Flags);
        return _store.Apply(entry.Key.Span, info, new ReadOnlySequence<byte>(entry.Value), condition, out held, admission, entry.Age);
    }

    /// <summary>Coordinates a write as the acting primary.</summary>
    public async Task<PeerReply> LeadAsync(RoutingSnapshot routing, Slot slot, WriteRequest request, TimeSpan left)
    {
        // Copy the value before the first await: the caller may cancel and reuse its buffer.
        using var writer = WriterOf(
            new EntryRecord(
                request.Key,
                request.Version,
                request.Remaining,
                request.Remove ? EntryFlags.Tombstone : EntryFlags.None,
                request.Value
            ),
            routing,
            left
        );
        if (
            _options.MinimumMembers > 1
            && await Answering.CountAsync(routing, routing.LiveServers).ConfigureAwait(false) is var reachable
            && reachable < _options.MinimumMembers
        )
        {
            return new WriteReply(WriteOutcome.TooFewMembers, routing.SlotMap.Hash, _options.MinimumMembers, reachable);
        }

        if (!_clock.TryMerge(request.Version.Clock))
        {
            Metrics.ReplicaRefused("future_version");
            return new WriteReply(WriteOutcome.Unavailable, routing.SlotMap.Hash, 1, 0);
        }

        var needed = Needed(routing, request.Ack);
        var applied = Apply(writer.Entry, out var held);

        // An owner that returns after this check finds the entry in its import.
        var missesOwner = _routingManager.HasOwnerReturned(routing, slot);
        var isKnownToPrimary = request.IsKnownToPrimary && request.SlotMapHash == routing.SlotMap.Hash;
        var dropped = nearDirectory.DropAsync(writer.Entry.Key.Span, slot, isLeading: !isKnownToPrimary);
        var isSuperseded = applied == ApplyOutcome.Older;
        if (applied != ApplyOutcome.Applied && !(isSuperseded && NeedsTemporaryReplica(writer.Entry, held, needed, routing)))
        {
            // The writer accepts a higher version in place of its own as soon as the needed owners have one. That may leave out a replica.
            var skipsOwners = isSuperseded && needed < routing.SlotMap.OwnerCount;
            await (skipsOwners ? RevokeUnreachedAsync(writer) : Task.CompletedTask).ConfigureAwait(false);
            await dropped.ConfigureAwait(false);
            _clock.TryMerge(held.Clock);
            return isSuperseded
                ? new WriteReply(WriteOutcome.Older, routing.SlotMap.Hash, needed, 1)
                : new WriteReply(WriteOutcome.TooLarge, routing.SlotMap.Hash, 0, 0);
        }

        writer.SendToOwners(skipsEarlier: request.SkipsPrimary);
        await writer.WaitAsync(needed).ConfigureAwait(false);
        await RevokeUnreachedAsync(writer).ConfigureAwait(false);
        await dropped.ConfigureAwait(false);
        _clock.TryMerge(Math.Max(held.Clock, writer.Newer.Clock));
        var stored = writer.Stored + writer.Ahead.Count;
        if (
            _routingManager.Current.SlotMap is var slotMap
            && (
                !ReferenceEquals(slotMap, routing.SlotMap)
                || missesOwner
                || (runningWrites.IsClosed && stored < Quorum.CopiesNeeded(request.Ack, slotMap.ReplicaCount))
            )
        )
        {
            // New or returned owners may have finished their import from this node before the write, so the copies count only once these
            // owners have them. And a stopping node reaches no other node, so it cannot tell how many copies are possible.
            return new WriteReply(WriteOutcome.NotMine, slotMap.Hash, 0, 0);
        }

        if (
            _options.MinimumMembers > 1
            && await Answering.CountAsync(routing, routing.LiveServers).ConfigureAwait(false) is var remaining
            && remaining < _options.MinimumMembers
        )
        {
            // The partition began during the write.
            return new WriteReply(WriteOutcome.TooFewMembers, routing.SlotMap.Hash, _options.MinimumMembers, remaining);
        }

        // A member that failed during the write is no longer reachable, and not needed either.
        needed = Needed(routing, request.Ack);
        var outcome =
            isSuperseded || writer.Newer > request.Version ? WriteOutcome.Older
            : stored >= needed ? WriteOutcome.Acknowledged
            : writer.CannotReachQuorum ? WriteOutcome.TooLarge
            : WriteOutcome.Unavailable;
        return new WriteReply(outcome, routing.SlotMap.Hash, needed, stored) { Cause = writer.Cause };
    }

    /// <summary>
    /// Whether a write that a later write has superseded here must be copied nevertheless, because too few owners answer to confirm that
    /// to its writer. While the key is written continuously, each new version of that writer would be superseded too.
    /// </summary>
    private bool NeedsTemporaryReplica(EntryRecord entry, EntryVersion held, int needed, RoutingSnapshot routing)
    {
        var owners = routing.SlotMap.Owners(Slot.Of(entry.Key.Span)).ToArray().Select(index => routing[index]);
        var answering = owners.Count(owner =>
            routing.IsSelf(owner) || (_peerClient.IsUsable(owner) && stalled.WatchOf(owner, routing) is not { IsPassedOver: true })
        );
        return answering < needed && IsUnderWay(entry) && !routing.IsAtomicWrite(held);
    }

    /// <summary>Prepares the copies of an atomic operation that this node leads. The entry's bytes are copied.</summary>
    /// <param name="entry">The entry.</param>
    /// <param name="madeFrom">The version from which the entry was computed.</param>
    /// <param name="routing">The routing in which this node owns the entry.</param>
    /// <param name="limit">How long a caller waits for the copies.</param>
    /// <param name="patch">The value as a patch.</param>
    public AtomicReplicaWriter WriterOf(
        EntryRecord entry,
        EntryVersion madeFrom,
        RoutingSnapshot routing,
        TimeSpan limit,
        ValuePatch? patch = null
    ) => new(context, Copy(entry, out var buffer), buffer, madeFrom, routing, limit, stalled, hints, Overtaken) { Patch = patch?.Copy() };

    private ReplicaWriter WriterOf(EntryRecord entry, RoutingSnapshot routing, TimeSpan limit) =>
        new(context, Copy(entry, out var buffer), buffer, routing, limit, stalled, hints);

    private static EntryRecord Copy(EntryRecord entry, out byte[] buffer)
    {
        buffer = ValueBufferPool.Rent(entry.Key.Length + entry.Value.Length);
        entry.Key.CopyTo(buffer);
        entry.Value.CopyTo(buffer.AsMemory(entry.Key.Length));
        return entry with { Key = buffer.AsMemory(0, entry.Key.Length), Value = buffer.AsMemory(entry.Key.Length, entry.Value.Length) };
    }

    /// <summary>
    /// The copies that the write needs: never more than there are members that are reachable now and not leaving, since no others store
    /// copies.
    /// </summary>
    private int Needed(RoutingSnapshot routing, WriteAck ack)
    {
        var reachable = routing.Owners.Concat(routing.Waiting).Count(member => _peerClient.IsReachable(member, routing));
        return Math.Min(Quorum.CopiesNeeded(ack, routing.SlotMap.ReplicaCount), Math.Max(1, reachable));
    }
}
