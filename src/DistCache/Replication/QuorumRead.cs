using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// Asks the owners of a slot, under one routing snapshot.
/// <list type="number">
/// <item>Owners that are likely to answer come first, in ring order; then the others, except dead ones.</item>
/// <item>The next owner is asked too when one fails, gives an answer that does not settle the read, or is silent for
/// <see cref="HedgeDelay"/>.</item>
/// <item>The primary's answer settles the read alone. A replica's hit does when so many owners have answered that one of them has each
/// acknowledged write.</item>
/// <item>Otherwise a hit or tombstone beats a miss, and the higher version wins.</item>
/// <item>If the owner with the best answer is still importing, the members that it imports from are asked too.</item>
/// <item>Owners with an older answer get the best one: see <see cref="ReadRepair"/>.</item>
/// </list>
/// </summary>
internal sealed class QuorumRead(
    RoutingSnapshot routing,
    Slot slot,
    ReadRequest request,
    Func<ReadRequest, ReadReply> askSelf,
    PeerClient calls,
    ReadRepair repair,
    TimeProvider time,
    TimeSpan timeout,
    ReplicationOptions options)
{
    /// <summary>How long an owner may be silent before the next one is asked too.</summary>
    public static readonly TimeSpan HedgeDelay = TimeSpan.FromMilliseconds(20);

    private readonly long _startedAt = time.GetTimestamp();
    private readonly List<(Member Owner, Task<PeerReply> Reply)> _asked = [];
    private readonly List<(Member Owner, EntryVersion Version)> _heard = [];
    private ReadReply? _best;

    /// <summary>A node that owns the slot in this node's slot map answered that it does not own it.</summary>
    public bool WasDisowned { get; private set; }

    /// <summary>A node was silent for the whole time that it was given.</summary>
    public bool HasTimedOut { get; private set; }

    /// <summary>The best answer; null if there was none.</summary>
    /// <param name="first">The owner that was asked already, if any.</param>
    /// <param name="firstReply">Its reply, which is still missing if the owner was silent for the hedge delay.</param>
    /// <param name="cancellationToken">Cancels the read.</param>
    public async ValueTask<ReadReply?> RunAsync(Member? first, Task<PeerReply>? firstReply, CancellationToken cancellationToken)
    {
        var owners = InOrderOfAsking(except: first);
        var atOnce = AnswersWanted;
        if (firstReply is not null)
        {
            _asked.Add((first!, firstReply));
            atOnce += firstReply.IsCompleted ? 0 : 1;
        }

        try
        {
            if (!await AskOwnersAsync(owners, atOnce, cancellationToken).ConfigureAwait(false))
            {
                await AskHoldersAsync(cancellationToken).ConfigureAwait(false);
            }

            return Repaired();
        }
        finally
        {
            _asked.ForEach(static asked => _ = ReleaseAsync(asked.Reply));
        }
    }

    /// <summary>Whether this first reply settles the read. If it does, it must not be released.</summary>
    public static bool IsSettledBy(PeerReply reply, ulong tableHash, ReplicationOptions options) =>
        options.ReadFrom != ReadFrom.Majority && reply is ReadReply { Standing: SlotRole.Primary } read && Counts(read, tableHash);

    /// <summary>A hit counts whatever slot map its sender uses; a miss counts only under the same slot map.</summary>
    private static bool Counts(ReadReply reply, ulong tableHash) =>
        reply.Outcome is ReadOutcome.Hit or ReadOutcome.Tombstone || (reply.Outcome == ReadOutcome.Miss && reply.TableHash == tableHash);

    private int AnswersWanted => options.ReadFrom == ReadFrom.Majority ? (routing.Table.Owners(slot).Length / 2) + 1 : 1;

    /// <summary>The timeout of one request. It leaves time for the other owners if this one is silent.</summary>
    private TimeSpan RequestTimeout
    {
        get
        {
            var left = timeout - time.GetElapsedTime(_startedAt);
            return left < options.Timeout / 2 ? left : options.Timeout / 2;
        }
    }

    /// <summary>Asks owners until an answer settles the read; false if none did.</summary>
    private async ValueTask<bool> AskOwnersAsync(List<Member> owners, int atOnce, CancellationToken cancellationToken)
    {
        var next = 0;
        while (next < owners.Count || _asked.Count > 0)
        {
            while (next < owners.Count && _asked.Count < atOnce)
            {
                var owner = owners[next++];
                _asked.Add((owner, AskAsync(owner, cancellationToken)));
            }

            if (await FirstAnswerAsync(mayHedge: next < owners.Count).ConfigureAwait(false) is not var (answered, reply))
            {
                atOnce++;
                continue;
            }

            // An importing owner gets all entries anyway. It does not count for a majority, since it may lack writes that others had to
            // accept.
            if (reply is ReadReply { Standing: SlotRole.Primary or SlotRole.Replica } read)
            {
                _heard.Add((answered, read.Version));
            }

            if (Consider(reply) && IsSettled())
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Releases a reply for which the read no longer waits.</summary>
    private static async Task ReleaseAsync(Task<PeerReply> late)
    {
        await ((Task)late).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (late.IsCompletedSuccessfully)
        {
            (await late.ConfigureAwait(false)).Release();
        }
    }

    private List<Member> InOrderOfAsking(Member? except)
    {
        List<Member> usable = [];
        List<Member> doubtful = [];
        foreach (var index in routing.Table.Owners(slot))
        {
            var owner = routing[index];
            if (owner.Record.Identity == except?.Record.Identity)
            {
                continue;
            }

            if (routing.IsSelf(owner) || calls.IsUsable(owner))
            {
                usable.Add(owner);
            }
            else if (RoutingManager.CanHoldData(owner))
            {
                doubtful.Add(owner);
            }
        }

        return [.. usable, .. doubtful];
    }

    private Task<PeerReply> AskAsync(Member owner, CancellationToken cancellationToken) => routing.IsSelf(owner)
        ? Task.FromResult<PeerReply>(askSelf(request))
        : calls.SendAsync(owner, request, routing, RequestTimeout, cancellationToken).AsTask();

    /// <summary>Waits for any reply; null if the hedge delay ends first.</summary>
    private async ValueTask<(Member Owner, PeerReply Reply)?> FirstAnswerAsync(bool mayHedge)
    {
        var first = _asked.FindIndex(asked => asked.Reply.IsCompleted);
        if (first < 0)
        {
            var any = Task.WhenAny(_asked.Select(asked => asked.Reply));
            if (mayHedge && await Task.WhenAny(any, Task.Delay(HedgeDelay, time)).ConfigureAwait(false) != any)
            {
                return null;
            }

            await any.ConfigureAwait(false);
            first = _asked.FindIndex(asked => asked.Reply.IsCompleted);
        }

        var (owner, reply) = _asked[first];
        _asked.RemoveAt(first);
        return (owner, await reply.ConfigureAwait(false));
    }

    private ReadReply? Repaired()
    {
        if (_best is not null && request.WithValue && _heard.Exists(answer => answer.Version < _best.Version))
        {
            repair.Repair(routing, request.Key, _best, _heard.Where(answer => answer.Version < _best.Version).Select(answer => answer.Owner));
        }

        return _best;
    }

    /// <summary>Takes a reply into account; false if it is a fault or a refusal.</summary>
    private bool Consider(PeerReply reply)
    {
        if (reply is not ReadReply read)
        {
            HasTimedOut |= reply is PeerFault { Kind: FaultKind.TimedOut };
            return false;
        }

        if (read.Outcome == ReadOutcome.NotMine)
        {
            WasDisowned = true;
            return false;
        }

        _best = Better(_best, read);
        return true;
    }

    private bool IsSettled() => options.ReadFrom switch
    {
        _ when _best is null or { Standing: SlotRole.NonOwner or SlotRole.Importing } => false,
        ReadFrom.Majority => _heard.Count >= AnswersWanted,
        _ when _best.Standing == SlotRole.Primary => Counts(_best, routing.Table.Hash),
        ReadFrom.Nearest => _best.Outcome != ReadOutcome.Miss,
        _ => _best.Outcome != ReadOutcome.Miss && HasMetEveryAcknowledgedWrite,
    };

    /// <summary>
    /// The owners that have answered and those that must store a write for its acknowledgement are more than all owners together, so at
    /// least one answer includes each acknowledged write.
    /// </summary>
    /// <remarks>
    /// Not exact if a temporary replica's copy counted for the acknowledgement instead of an owner's: until the hint is replayed, a hedged
    /// read may return the older value. Asking temporary replicas too would cost a third request for each hedged read, just when nodes are
    /// slow.
    /// </remarks>
    private bool HasMetEveryAcknowledgedWrite =>
        _heard.Count + Math.Min(WriteCoordinator.CopiesNeeded(options.WriteAck, routing.Table.ReplicaCount), routing.Table.OwnerCount) > routing.Table.OwnerCount;

    /// <summary>
    /// Asks all live members, because no owner in the slot map has answered. A member may have the entry because it owns the slot under
    /// another slot map, owned it before, or is a temporary replica. A miss counts only from an owner with the same slot map, which has
    /// refused before because it is still starting.
    /// </summary>
    public async ValueTask<ReadReply?> AskEverybodyAsync(CancellationToken cancellationToken)
    {
        var usable = routing.LiveMembers.Where(member => routing.IsSelf(member) || calls.IsUsable(member));
        await AskHoldersAsync(usable.Select(static member => member.Address), cancellationToken).ConfigureAwait(false);
        if (_best is { Outcome: ReadOutcome.Miss } && (_best.Standing == SlotRole.NonOwner || _best.TableHash != routing.Table.Hash))
        {
            _best.Release();
            _best = null;
        }

        return _best;
    }

    /// <summary>Asks the members that an importing owner has named, for what that owner may lack.</summary>
    private async ValueTask AskHoldersAsync(CancellationToken cancellationToken)
    {
        if (_best is not { Holders.Count: > 0 })
        {
            return;
        }

        var holders = _best.Holders.ToLookup(IsUsable);
        await AskHoldersAsync(holders[true], cancellationToken).ConfigureAwait(false);
        if (_best.Outcome == ReadOutcome.Miss)
        {
            // A silent member costs the whole timeout, so ask those only if nothing was found.
            await AskHoldersAsync(holders[false], cancellationToken).ConfigureAwait(false);
        }
    }

    private async ValueTask AskHoldersAsync(IEnumerable<PeerAddress> holders, CancellationToken cancellationToken)
    {
        var asHolder = request with { AsHolder = true };
        var asked = holders.Select(holder => holder == routing.View.Self.Address
            ? Task.FromResult<PeerReply>(askSelf(asHolder))
            : calls.SendAsync(holder, asHolder, RequestTimeout, cancellationToken).AsTask());
        foreach (var reply in await Task.WhenAll(asked).ConfigureAwait(false))
        {
            Consider(reply);
        }
    }

    private bool IsUsable(PeerAddress address) =>
        routing.LiveMembers.FirstOrDefault(member => member.Address == address) is not { } member || routing.IsSelf(member) || calls.IsUsable(member);

    /// <summary>
    /// Prefers, in this order: an answer with a version; the higher version; the stronger role; a hit over a tombstone of the same version.
    /// Such a tombstone is a copy that has expired because its node did not hear of later uses.
    /// </summary>
    private static ReadReply Better(ReadReply? best, ReadReply other)
    {
        if (best is null)
        {
            return other;
        }

        var otherWins = other.Version != best.Version ? other.Version > best.Version
            : other.Standing != best.Standing ? other.Standing > best.Standing
            : other.Outcome == ReadOutcome.Hit;
        var (winner, loser) = otherWins ? (other, best) : (best, other);
        loser.Release();
        return winner.Holders.Count == 0 && loser.Holders.Count > 0 ? winner with { Holders = loser.Holders } : winner;
    }
}
