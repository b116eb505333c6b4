using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Routing;

/// <summary>
/// Tells whether this node has returned from the side of a partition without <c>MinimumMembers</c>, and has yet to import what the other
/// side has written. Only deaths count as evidence: the smaller side's suspicions can reach the larger side, which must go on. The caller
/// serializes the calls.
/// </summary>
internal sealed class PartitionReturn(int minimumMembers)
{
    private bool _wasOutnumbered;

    /// <summary>The members when this node last had all its entries and suspected no owner.</summary>
    private MembershipView? _beforePartition;

    /// <summary>This node was outnumbered and has refuted a suspicion since, so the others were running.</summary>
    public bool MayBeBehind { get; private set; }

    /// <summary>Whether this process had already restarted before the partition, so that it cannot have the other side's writes.</summary>
    public bool WasReplacedEarlier(NodeIdentity member) =>
        _beforePartition?.Find(member.Name)?.Record.Identity.Incarnation > member.Incarnation;

    public void Follow(RoutingSnapshot old, RoutingSnapshot next)
    {
        if (
            old.Import.IsComplete
            && old.Owners.Length >= minimumMembers
            && old.Owners.All(static owner => owner.State == MemberState.Alive)
        )
        {
            (_wasOutnumbered, MayBeBehind, _beforePartition) = (false, false, old.View);
        }

        _wasOutnumbered |= minimumMembers > 1 && next.Owners.Count(static owner => owner.State != MemberState.Dead) < minimumMembers;
        MayBeBehind |= _wasOutnumbered && next.View.Self.Record.Refutation > old.View.Self.Record.Refutation;
    }
}
