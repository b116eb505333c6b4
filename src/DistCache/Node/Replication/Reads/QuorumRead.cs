using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Guarding;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Replication;

/// <summary>
/// Asks the owners of a slot, if the primary has not settled a read at once.
/// <list type="number">
/// <item>Owners that are likely to answer come first, in ring order; then the others, except dead ones.</item>
/// <item>The next owner is asked too when one fails, gives an answer that does not settle the read, or is unresponsive for
/// <see cref="HedgeDelay"/>.</item>
/// <item>The primary's answer settles the read alone. A replica's hit settles the read when so many owners have answered that each
/// acknowledged write is at one of them.</item>
/// <item>Otherwise a hit or tombstone beats a miss, and the higher version wins.</item>
/// <item>If the owner with the best answer is still importing, the members that it imports from are asked too.</item>
/// <item>A miss or tombstone needs a <see cref="MissProof"/>. Without one the read begins again while it has time.</item>
/// <item>Owners with an older answer get the best answer: see <see cref="ReadRepair"/>.</item>
/// <item>If no owner answers and one refuses the slot, the owners in the newest slot map are asked; in the end all live members.</item>
/// <item>If they only miss, under other slot maps than this node's, the read waits for the slot maps to agree and begins again.</item>
/// </list>
/// </summary>
internal sealed class QuorumRead(
    NodeContext context,
    PendingRead pending,
    RoutingSnapshot routing,
    ReadResponder responder,
    StalledOwners stalled,
    ReadRepair repair,
    CancellationToken cancellationToken
)
{
    /// <summary>How often a read is tried again because the nodes that it asked use another slot map.</summary>
    private const int MaximumRetries = 2;

    /// <summary>The waits for the slot maps to agree. They grow, because each round asks all members.</summary>
    private static readonly BackOff AgreementDelays = BackOff.Unlimited(TimeSpan.FromMilliseconds(25));

    private readonly List<(Member Owner, Task<PeerReply> Reply)> _asked = [];
    private readonly List<(Member Owner, EntryVersion Version)> _heard = [];

    /// <summary>The owners that have timed out. A retry skips them, or it would spend the rest of the read's time on them.</summary>
    private readonly List<NodeIdentity> _unresponsive = [];

    private long _startedAt = pending.StartedAt;
    private ReadReply? _best;
    private PeerAddress _bestSender = PeerAddress.None;
    private MissProof _proof;
    private bool _hasRestarted;
    private bool _hasOwnAnswerWithoutLease;

    /// <summary>Another owner has answered.</summary>
    private bool _hasOtherAnswer;

    /// <summary>A node that owns the slot in this node's slot map answered that it does not own it.</summary>
    private bool _wasDisowned;

    /// <summary>The owners in this node's slot map have refused the slot, and no other member has the entry.</summary>
    private bool _doSlotMapsDiffer;

    /// <summary>No node that answered has the entry, but a node that did not answer may have it.</summary>
    private bool _wasMissUnproven;

    /// <summary>The best answer; null if there was none.</summary>
    /// <param name="primary">The slot's primary, or this node if it has begun to read its own disk tier.</param>
    /// <param name="reply">
    /// The primary's reply, if the primary was asked already. The task is still running if the primary was unresponsive for the hedge
    /// delay.
    /// </param>
    public async ValueTask<ReadReply?> RunAsync(Member primary, Task<PeerReply>? reply)
    {
        if (reply is not null)
        {
            _asked.Add((primary, reply));
        }

        try
        {
            for (var retries = 0; ; retries++)
            {
                var best = await AskAsync().ConfigureAwait(false);
                while (best is null && context.PeerClient.Overload.AllowsAnotherAttempt(pending.StartedAt, _startedAt))
                {
                    (routing, _startedAt) = (context.Routing.Current, context.Time.GetTimestamp());
                    _unresponsive.Clear();
                    best = await AskAsync().ConfigureAwait(false);
                }

                // A quarter of the remaining time is kept for the next round. By default there are six rounds, the last after 775 ms.
                var delay = AgreementDelays.DelayAfter(retries);
                if (best is not null || !(_doSlotMapsDiffer || _wasMissUnproven) || delay > TimeLeft * 0.75)
                {
                    Trace(best);
                    return best;
                }

                await Task.Delay(delay, context.Time, CancellationToken.None).ConfigureAwait(false);
                cancellationToken.ThrowIfCancellationRequested();
                (routing, _wasDisowned, _doSlotMapsDiffer, _wasMissUnproven) = (context.Routing.Current, false, false, false);
            }
        }
        finally
        {
            _asked.ForEach(static asked => ReleaseAsync(asked.Reply).Forget());
        }
    }

    /// <summary>Whether this first reply settles the read. If it does, it must not be released.</summary>
    public static bool IsSettledBy(PeerReply reply, ulong slotMapHash, ReplicationOptions options) =>
        options.ReadFrom != ReadFrom.Majority && reply is ReadReply { Role: SlotRole.Primary } read && Counts(read, slotMapHash);

    /// <summary>Notes in the caller's trace that this node has answered, unless there is no answer.</summary>
    public static void TraceOwnAnswer(ReadReply? reply) =>
        Tracing.AnsweredFrom(
            reply is null ? null
            : reply.IsFromDisk ? AnswerTier.Disk
            : AnswerTier.Memory
        );

    private void Trace(ReadReply? best)
    {
        if (best is null || _bestSender == routing.View.Self.Address)
        {
            TraceOwnAnswer(best);
        }
        else
        {
            Tracing.AnsweredBy(_bestSender);
        }
    }

    /// <summary>A hit counts whatever slot map its sender uses; a miss counts only under the same slot map.</summary>
    private static bool Counts(ReadReply reply, ulong slotMapHash) =>
        reply.Outcome is ReadOutcome.Hit or ReadOutcome.Tombstone
        || (reply.Outcome == ReadOutcome.Miss && reply.SlotMapHash == slotMapHash);

    private int AnswersWanted =>
        context.Replication.ReadFrom == ReadFrom.Majority ? (routing.SlotMap.Owners(pending.Slot).Length / 2) + 1 : 1;

    private bool IsMissUnproven => _best is { Outcome: not ReadOutcome.Hit } && !_proof.IsGivenByOwners(pending.Slot, routing);

    /// <summary>
    /// A replica lacks the entry, which the last owner can have only if the replica has evicted it. An entry that is never evicted must not
    /// seem absent, so its read waits even for a stalled owner.
    /// </summary>
    private bool IsReliableMiss =>
        _best is { Outcome: ReadOutcome.Miss, Role: SlotRole.Replica, Holders: [] }
        && Counts(_best, routing.SlotMap.Hash)
        && responder.IsEvictable(pending.Request.Key.Span)
        && _heard.Count >= AnswersWanted
        && HasMetEveryAcknowledgedWrite;

    /// <summary>
    /// An importing owner has the entry. The read asks its sources too, but does not wait for one that is stalled: each acknowledged write
    /// is also on another node.
    /// </summary>
    private bool IsImportersHit =>
        _best is { Outcome: ReadOutcome.Hit, Holders.Count: > 0 }
        && !_hasOwnAnswerWithoutLease
        && routing.SlotMap.ReplicaCount > 0
        && context.Replication is { ReadFrom: not ReadFrom.Majority, WriteAck: not WriteAck.Primary };

    private IEnumerable<PeerAddress> UnresponsiveAddresses =>
        routing.View.Members.Where(member => _unresponsive.Contains(member.Record.Identity)).Select(static member => member.Address);

    private TimeSpan TimeLeft =>
        (pending.IsFollowing ? context.Replication.Timeouts.MaximumReadTime : context.Replication.Timeout)
        - context.Time.GetElapsedTime(_startedAt);

    /// <summary>The timeout of one request. It leaves time for the other owners if this one is unresponsive.</summary>
    private TimeSpan RequestTimeout =>
        TimeLeft is var left && left < context.Replication.Timeouts.PrimaryReply ? left : context.Replication.Timeouts.PrimaryReply;

    /// <summary>One round: asks the owners, again if the slot map may have changed, and then all members.</summary>
    private async ValueTask<ReadReply?> AskAsync()
    {
        var wasPaused = RestartAfterPause();
        for (var retry = 0; RequestTimeout > TimeSpan.Zero; retry++)
        {
            await AskOwnersAsync().ConfigureAwait(false);
            DiscardUnconfirmedAnswer();
            await DiscardUnprovenMissAsync().ConfigureAwait(false);
            if (_best is not null)
            {
                return Repaired(_best);
            }

            if (!(RestartAfterPause() || wasPaused || _wasDisowned || TryForgetUnresponsive()) || retry == MaximumRetries)
            {
                // Nodes may enter a new member into their slot maps up to a debounce window apart, and an owner may have died
                // meanwhile. And if the slot map has too few owners, a temporary replica may have an entry that no owner has.
                return _wasDisowned || routing.HasTemporaryReplicas ? await AskEverybodyAsync().ConfigureAwait(false) : null;
            }

            (routing, wasPaused, _wasDisowned) = (context.Routing.Current, false, false);
        }

        return null;
    }

    /// <summary>
    /// A CPU-starved node loses its lease and cannot process the other owners' replies in time. Its own value may then be stale.
    /// </summary>
    private void DiscardUnconfirmedAnswer()
    {
        if (_hasOwnAnswerWithoutLease && !_hasOtherAnswer && _unresponsive.Count > 0)
        {
            _best?.Release();
            _best = null;
        }

        _hasOwnAnswerWithoutLease = false;
    }

    /// <summary>Forgets the best answer if it says that the key is absent, and a node that may know better has not answered.</summary>
    private async ValueTask DiscardUnprovenMissAsync()
    {
        if (!IsMissUnproven)
        {
            return;
        }

        if (_proof.FindVouchedImporter(context.Routing.Current.View) is { } importer)
        {
            var reply = await AskHolderAsync(importer).ConfigureAwait(false);
            Consider(reply, importer);
            if (reply is ReadReply { Role: not SlotRole.NonOwner } || !IsMissUnproven)
            {
                return;
            }
        }

        _best?.Release();
        (_best, _wasMissUnproven) = (null, true);
        _heard.Clear();
    }

    /// <summary>Owners that have timed out may only be slow. They get the rest of the read's time, if no other node can help.</summary>
    private bool TryForgetUnresponsive()
    {
        if (_unresponsive.Count == 0 || routing.HasTemporaryReplicas)
        {
            return false;
        }

        _unresponsive.Clear();
        return true;
    }

    /// <summary>
    /// Restarts the read, once, if it has overrun its time limit by more than <c>Timeouts.ReadOverrun</c>. That happens only if the process
    /// was paused during the read, and then the other nodes had no time to answer.
    /// </summary>
    private bool RestartAfterPause()
    {
        if (_hasRestarted || TimeLeft >= -context.Replication.Timeouts.ReadOverrun)
        {
            return false;
        }

        (_startedAt, _hasRestarted) = (context.Time.GetTimestamp(), true);
        return true;
    }

    /// <summary>Asks owners until an answer settles the read. If none does, asks the members that an importing owner has named.</summary>
    private async ValueTask AskOwnersAsync()
    {
        _proof = default;
        var request = pending.Request with { SlotMapHash = routing.SlotMap.Hash };
        var owners = new Queue<Member>(
            routing
                .SlotMap.Owners(pending.Slot)
                .ToArray()
                .Select(index => routing[index])
                .Where(owner => routing.IsSelf(owner) || RoutingManager.CanHoldData(owner))
                .Where(owner =>
                    !_asked.Exists(asked => asked.Owner == owner) && (_hasRestarted || !_unresponsive.Contains(owner.Record.Identity))
                )
                .OrderByDescending(owner => context.PeerClient.IsReachable(owner, routing))
                .ThenBy(IsAvoided)
        );
        var atOnce = AnswersWanted + _asked.Count(static asked => !asked.Reply.IsCompleted);
        var answers = 0;
        while (owners.Count + _asked.Count > 0)
        {
            while (_asked.Count < atOnce && owners.TryDequeue(out var owner))
            {
                _asked.Add(
                    (
                        owner,
                        routing.IsSelf(owner)
                            ? responder.HandleAsync(request).AsTask()
                            : context.PeerClient.SendAsync(owner, request, routing, RequestTimeout, cancellationToken).AsTask()
                    )
                );
            }

            if (
                owners.Count == 0
                && (IsReliableMiss || IsImportersHit)
                && _asked is [var last]
                && await stalled.IsPassedOverBeforeAsync(last.Reply, last.Owner, routing).ConfigureAwait(false)
            )
            {
                break;
            }

            var any = Task.WhenAny(_asked.Select(static asked => asked.Reply));
            var mayHedge = owners.TryPeek(out var spare) && !IsAvoided(spare) && !any.IsCompleted;
            var next = mayHedge ? Task.WhenAny(any, Task.Delay(pending.HedgeDelay, context.Time, CancellationToken.None)) : (Task)any;

            // The token ends the requests to other nodes, but not a read of this node's disk.
            await next.WaitAsync(cancellationToken).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            if (_asked.Find(static asked => asked.Reply.IsCompleted) is not ({ } answered, var reply))
            {
                atOnce++;
                continue;
            }

            _asked.Remove((answered, reply));
            Consider(await reply.ConfigureAwait(false), answered.Address, answered);
            if (IsSettled())
            {
                return;
            }

            // The read may need all owners, and eight round trips in a row would outlast it.
            atOnce += ++answers > AnswersWanted ? owners.Count : 0;
        }

        var holders = (_best?.Holders ?? []).ToLookup(IsUsable);
        await AskHoldersAsync(holders[true], maySkipOne: IsImportersHit && !holders.Contains(false)).ConfigureAwait(false);
        if (_best?.Outcome == ReadOutcome.Miss || IsMissUnproven)
        {
            // An unresponsive member costs the whole timeout, so ask unresponsive members only if nothing was found. An owner that has just
            // timed out waits for the next round. By then the import may have ended, which is a proof too.
            var skipped = IsMissUnproven && !routing.HasTemporaryReplicas ? holders[true].Union(UnresponsiveAddresses) : holders[true];
            await AskHoldersAsync(holders[false].Union(_proof.Holders).Except(skipped)).ConfigureAwait(false);
        }
    }

    /// <summary>See <see cref="PendingRead.PrefersReplica"/>. This node's own answer needs no network, so it is never avoided.</summary>
    private bool IsAvoided(Member owner) =>
        pending.PrefersReplica && !routing.IsSelf(owner) && owner == routing[routing.SlotMap.Owners(pending.Slot)[0]];

    /// <summary>Releases a reply for which the read no longer waits.</summary>
    private static async Task ReleaseAsync(Task<PeerReply> late)
    {
        await ((Task)late).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (late.IsCompletedSuccessfully)
        {
            (await late.ConfigureAwait(false)).Release();
        }
    }

    private ReadReply Repaired(ReadReply best)
    {
        var hasValue = pending.Request.WithValue && best.WithheldLength == 0;
        if (hasValue && _heard.FindAll(answer => answer.Version < best.Version) is [_, ..] behind)
        {
            repair.Repair(routing, pending.Request.Key, best, behind.Select(static answer => answer.Owner));
        }

        return best;
    }

    /// <summary>Takes a reply into account. <paramref name="owner"/> is its sender, if that was asked as an owner.</summary>
    private void Consider(PeerReply reply, PeerAddress sender, Member? owner = null)
    {
        if (reply is ReadReply answer)
        {
            _proof.Add(sender, answer, routing);
        }

        switch (reply)
        {
            case PeerFault { Kind: FaultKind.TimedOut } when owner is not null:
                _unresponsive.Add(owner.Record.Identity);
                break;
            case ReadReply { Outcome: ReadOutcome.NotMine }:
                _wasDisowned = true;
                break;
            case ReadReply read:
                _hasOwnAnswerWithoutLease |= owner is not null && routing.IsSelf(owner) && read.LacksLease;
                _hasOtherAnswer |= owner is not null && !routing.IsSelf(owner);

                // An importing owner gets all entries anyway. It does not count for a majority, since it may lack writes that others had to
                // accept.
                if (owner is not null && read.Role is SlotRole.Primary or SlotRole.Replica)
                {
                    _heard.Add((owner, read.Version));
                }

                _bestSender = _best is null || Beats(read, _best) ? sender : _bestSender;
                _best = _best is null ? read : Better(_best, read);
                break;
        }
    }

    private bool IsSettled() =>
        context.Replication.ReadFrom switch
        {
            _ when _best is null or { Role: SlotRole.NonOwner or SlotRole.Importing } => false,
            ReadFrom.Majority => _heard.Count >= AnswersWanted,
            _ when _best.Role == SlotRole.Primary => Counts(_best, routing.SlotMap.Hash),
            ReadFrom.Nearest => _best.Outcome != ReadOutcome.Miss,
            _ => _best.Outcome != ReadOutcome.Miss && HasMetEveryAcknowledgedWrite && !DependsOnMovedClock(_best),
        };

    /// <summary>
    /// A test moves the application's clock faster than owners report uses to each other. A replica may then have expired an entry that
    /// the primary has renewed, or renew an entry that expires at the primary. So the read waits for the primary.
    /// </summary>
    private bool DependsOnMovedClock(ReadReply reply) =>
        context.Time != context.SystemTime
        && (reply.Outcome == ReadOutcome.Tombstone || reply.Remaining.Window > 0)
        && (context.Time.GetUtcNow() - context.SystemTime.GetUtcNow()).Duration() > AccessSync.BatchDelay;

    /// <summary>
    /// The read quorum and the write quorum overlap: the owners that have answered plus the owners that must store a write exceed the
    /// number of owners. So each acknowledged write is in at least one answer.
    /// </summary>
    /// <remarks>
    /// Not exact if a temporary replica's copy counted for the acknowledgement instead of an owner's: until the hint is replayed, a hedged
    /// read may return the stale value. Asking temporary replicas too would cost a third request for each hedged read, just when nodes are
    /// slow.
    /// </remarks>
    private bool HasMetEveryAcknowledgedWrite =>
        _heard.Count + Quorum.OwnersOfEachWrite(context.Replication.WriteAck, context.PeerClient, routing) > routing.SlotMap.OwnerCount;

    /// <summary>
    /// Asks all live members, because no owner in the slot map has answered. A member may have the entry because it owns the slot under
    /// another slot map, owned it before, or is a temporary replica. A miss counts only from an owner with the same slot map, which refused
    /// earlier because it is still starting. A miss does not count if the slot map has a single node, because a node has such a slot map
    /// before it knows any member.
    /// </summary>
    private async ValueTask<ReadReply?> AskEverybodyAsync()
    {
        _proof = default;
        var usable = FindPossibleHolders()
            .Where(member => context.PeerClient.IsReachable(member, routing))
            .Select(static member => member.Address)
            .ToArray();
        await AskHoldersAsync(usable).ConfigureAwait(false);
        if (_best?.Outcome == ReadOutcome.Miss)
        {
            await AskHoldersAsync(_best.Holders.Except(usable).Except(UnresponsiveAddresses)).ConfigureAwait(false);
        }

        if (
            _best is { Outcome: ReadOutcome.Miss }
            && (_best.Role == SlotRole.NonOwner || routing.Owners.Length == 1 || _best.SlotMapHash != routing.SlotMap.Hash)
        )
        {
            _doSlotMapsDiffer = _wasDisowned && routing.Owners.Length > 1;
            _best.Release();
            _best = null;
        }

        await DiscardUnprovenMissAsync().ConfigureAwait(false);
        return _best;
    }

    /// <summary>If the owners are a majority and accept the slot, no write has needed a further member, whose copy may be old.</summary>
    private IEnumerable<Member> FindPossibleHolders() =>
        _wasDisowned || routing.MissingOwners >= routing.SlotMap.OwnerCount
            ? routing.LiveServers
            : routing.Owners.Concat(routing.TemporaryReplicas(pending.Slot));

    private async ValueTask AskHoldersAsync(IEnumerable<PeerAddress> holders, bool maySkipOne = false)
    {
        var asked = holders.Select(holder => (Holder: holder, Reply: AskHolderAsync(holder))).ToList();
        while (maySkipOne && asked.FindAll(static one => !one.Reply.IsCompleted) is [var slow, ..] unanswered)
        {
            if (unanswered.Count > 1)
            {
                await Task.WhenAny(unanswered.Select(static one => one.Reply)).ConfigureAwait(false);
                continue;
            }

            maySkipOne = false;
            var haveOthersAnswered = asked.TrueForAll(one =>
                one == slow || one.Reply is { IsCompletedSuccessfully: true, Result: ReadReply { Outcome: not ReadOutcome.NotMine } }
            );
            if (
                haveOthersAnswered
                && ServerAt(slow.Holder) is { } server
                && await stalled.IsPassedOverBeforeAsync(slow.Reply, server, routing).ConfigureAwait(false)
            )
            {
                asked.Remove(slow);
                ReleaseAsync(slow.Reply).Forget();

                // Another source may have handed the entry off to the owner, and dropped it before it answered.
                asked.Add((_bestSender, AskHolderAsync(_bestSender)));
            }
        }

        var replies = await Task.WhenAll(asked.Select(static one => one.Reply)).ConfigureAwait(false);
        for (var i = 0; i < asked.Count; i++)
        {
            Consider(replies[i], asked[i].Holder);
        }
    }

    private Task<PeerReply> AskHolderAsync(PeerAddress holder)
    {
        var (request, timeout) = (pending.Request with { SlotMapHash = routing.SlotMap.Hash, AsHolder = true }, RequestTimeout);
        return holder == routing.View.Self.Address ? responder.HandleAsync(request).AsTask()
            : timeout > TimeSpan.Zero ? context.PeerClient.SendAsync(holder, request, timeout, cancellationToken).AsTask()
            : Task.FromResult<PeerReply>(PeerFault.TimedOut);
    }

    private Member? ServerAt(PeerAddress address) => routing.LiveServers.FirstOrDefault(member => member.Address == address);

    private bool IsUsable(PeerAddress address) => ServerAt(address) is not { } member || context.PeerClient.IsReachable(member, routing);

    /// <summary>
    /// Prefers, in this order: an answer with a version; the higher version; the stronger role; a hit over a tombstone of the same version.
    /// Such a tombstone is a copy that has expired because its node did not hear of later uses.
    /// </summary>
    private static bool Beats(ReadReply other, ReadReply best) =>
        other.Version != best.Version ? other.Version > best.Version
        : other.Role != best.Role ? other.Role > best.Role
        : other.Outcome == ReadOutcome.Hit;

    /// <summary>Returns the better answer, and releases the other answer.</summary>
    private static ReadReply Better(ReadReply best, ReadReply other)
    {
        var (winner, loser) = Beats(other, best) ? (other, best) : (best, other);
        loser.Release();
        winner = loser.IsInDoubt && winner.Outcome == ReadOutcome.Miss ? winner with { IsInDoubt = true } : winner;
        return winner.Holders.Count == 0 && loser.Holders.Count > 0 ? winner with { Holders = loser.Holders } : winner;
    }
}
