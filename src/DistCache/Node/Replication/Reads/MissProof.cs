using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Replication;

/// <summary>
/// Says whether the replies of one round of a <see cref="QuorumRead"/> prove that a key is absent. A tombstone needs the same proof as a
/// miss: the key may have been written again, or used at another node. Each of these is a proof:
/// <list type="bullet">
/// <item>An owner with the complete slot and its lease has answered.</item>
/// <item>Each live owner has answered, and none of them imports from another member. Such owners only lack a lease, or use another slot
/// map.</item>
/// <item>An importing owner has answered, and so has each member that it imports from: see <see cref="FindVouchedImporter"/>.</item>
/// </list>
/// </summary>
/// <remarks>A struct, so that a read which a complete owner answers allocates nothing for it.</remarks>
internal struct MissProof
{
    private bool _hasCompleteAnswer;
    private List<Answer>? _answers;

    /// <summary>The owners that have failed to answer as complete owners, in any round of the read.</summary>
    private HashSet<PeerAddress>? _mayLackLease;

    /// <summary>The members that any importing owner has named.</summary>
    public readonly IEnumerable<PeerAddress> Holders => Answers.SelectMany(static answer => answer.Holders).Distinct();

    private readonly IEnumerable<Answer> Answers => _answers ?? Enumerable.Empty<Answer>();

    /// <summary>Forgets the answers, because each round of requests needs a proof of its own.</summary>
    public void BeginRound() => (_hasCompleteAnswer, _answers) = (false, null);

    public void Add(PeerAddress sender, PeerReply reply, RoutingSnapshot routing, bool wasAskedAsOwner)
    {
        if (wasAskedAsOwner && reply is not ReadReply { Role: not SlotRole.Importing })
        {
            (_mayLackLease ??= []).Add(sender);
        }

        if (reply is ReadReply answer)
        {
            // A node that is asked as a holder does not check its lease.
            var isRoleTrusted = wasAskedAsOwner || (answer.SlotMapHash == routing.SlotMap.Hash && _mayLackLease?.Contains(sender) != true);
            AddAnswer(sender, answer, routing, isRoleTrusted);
        }
    }

    /// <summary>Whether the answers of the owners are a proof by themselves.</summary>
    public readonly bool IsGivenByOwners(Slot slot, RoutingSnapshot routing)
    {
        if (_hasCompleteAnswer)
        {
            return true;
        }

        foreach (var index in routing.SlotMap.Owners(slot))
        {
            if (RoutingManager.CanHoldData(routing[index]) && !HasReplied(routing[index].Address))
            {
                return false;
            }
        }

        return !Holders.Any();
    }

    /// <summary>
    /// An importing owner whose holders have all answered, or have left or were declared dead; null if there is none. A holder that rejects
    /// the read has not answered. The owner must be asked once more, because an entry can move past the read:
    /// <list type="number">
    /// <item>The owner says that it lacks the entry.</item>
    /// <item>A holder hands the entry off to the owner, and drops it.</item>
    /// <item>The holder says that it lacks the entry.</item>
    /// </list>
    /// </summary>
    public readonly PeerAddress? FindVouchedImporter(MembershipView view)
    {
        var answered = Answers.Where(static answer => !answer.IsRefusal).Select(static answer => answer.Sender).ToHashSet();

        // An owner without its lease names fewer members when it is asked as a holder, so all of its answers count.
        return Answers
            .SelectMany(static answer => answer.Holders, static (answer, holder) => (answer.Sender, Holder: holder))
            .GroupBy(static named => named.Sender, static named => named.Holder)
            .FirstOrDefault(holders => holders.All(holder => answered.Contains(holder) || IsGone(holder)))
            ?.Key;

        // A member that this node does not know yet is not gone.
        bool IsGone(PeerAddress holder) =>
            view.Members.Any(member => member.Address == holder) && !view.Members.Any(member => member.Address == holder && member.IsLive);
    }

    private void AddAnswer(PeerAddress sender, ReadReply reply, RoutingSnapshot routing, bool isRoleTrusted)
    {
        // A temporary replica's tombstone counts only if the owners are not a majority. Otherwise later writes may have skipped that
        // replica.
        var needsTemporaryReplica = routing.HasTemporaryReplicas && routing.MissingOwners >= routing.SlotMap.OwnerCount;
        _hasCompleteAnswer |= reply.Role switch
        {
            SlotRole.Primary or SlotRole.Replica => isRoleTrusted
                && (reply.Outcome != ReadOutcome.Miss || reply.SlotMapHash == routing.SlotMap.Hash),
            SlotRole.NonOwner => reply.Outcome == ReadOutcome.Tombstone && needsTemporaryReplica,
            _ => false,
        };
        if (!_hasCompleteAnswer)
        {
            (_answers ??= []).Add(new(sender, reply.Outcome == ReadOutcome.NotMine, reply.Holders));
        }
    }

    private readonly bool HasReplied(PeerAddress member) => Answers.Any(answer => answer.Sender == member);

    private sealed record Answer(PeerAddress Sender, bool IsRefusal, IReadOnlyList<PeerAddress> Holders);
}
