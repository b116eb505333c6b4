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
    private bool _hasRefuted;
    private bool _hasOtherReturned;

    /// <summary>The members when this node last had all its entries and suspected no owner.</summary>
    private MembershipView? _beforePartition;

    /// <summary>
    /// This node was outnumbered. Since then it has refuted a suspicion, and a server that it had missed has proved to be running. The
    /// refutation alone is no evidence of another side, because the replacement of a crashed server may have suspected this node.
    /// </summary>
    public bool MayBeBehind => _hasRefuted && _hasOtherReturned;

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
            (_wasOutnumbered, _hasRefuted, _hasOtherReturned, _beforePartition) = (false, false, false, old.View);
        }

        _wasOutnumbered |= minimumMembers > 1 && next.Owners.Count(static owner => owner.State != MemberState.Dead) < minimumMembers;
        _hasRefuted |= _wasOutnumbered && next.View.Self.Record.Refutation > old.View.Self.Record.Refutation;
        _hasOtherReturned |= _wasOutnumbered && next.OtherServers.Any(server => HasReturned(server, old.View));
    }

    /// <summary>A replacement that is not in <see cref="_beforePartition"/>, and was only suspected, is no other side either.</summary>
    private bool HasReturned(Member server, MembershipView before) =>
        server.State == MemberState.Alive
        && before.Find(server.Name) is { State: MemberState.Suspect or MemberState.Dead } missed
        && missed.Record.Identity == server.Record.Identity
        && (missed.State == MemberState.Dead || _beforePartition?.Find(server.Name)?.Record.Identity == server.Record.Identity);
}
