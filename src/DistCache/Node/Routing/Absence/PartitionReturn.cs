namespace DistCache.Routing;

/// <summary>
/// Tells whether this node has returned from the side of a partition without <c>MinimumMembers</c>, and has yet to import what the other
/// side has written. Only deaths count as evidence: the smaller side's suspicions can reach the larger side, which must go on. The caller
/// serializes the calls.
/// </summary>
internal sealed class PartitionReturn(int minimumMembers)
{
    private bool _wasOutnumbered;

    /// <summary>This node was outnumbered and has refuted a suspicion since, so the others were running.</summary>
    public bool MayBeBehind { get; private set; }

    public void Follow(RoutingSnapshot old, RoutingSnapshot next)
    {
        if (
            old.Import.IsComplete
            && old.Owners.Length >= minimumMembers
            && old.Owners.All(static owner => owner.State == MemberState.Alive)
        )
        {
            (_wasOutnumbered, MayBeBehind) = (false, false);
        }

        _wasOutnumbered |= minimumMembers > 1 && next.Owners.Count(static owner => owner.State != MemberState.Dead) < minimumMembers;
        MayBeBehind |= _wasOutnumbered && next.View.Self.Record.Refutation > old.View.Self.Record.Refutation;
    }
}
