using DistCache.Membership;

namespace DistCache.Simulation.Checkers;

/// <summary>
/// Checks that a member's record never gets older from one view to the next. Records are ordered by incarnation, then by refutation, then
/// by state. A node may lower its own incarnation if a wrong clock had put it too far into the future for other nodes to accept.
/// </summary>
internal sealed class OnlyForward : IChecker
{
    public void CheckView(SimulatedNode node, MembershipView before, MembershipView after)
    {
        foreach (var member in after.Members)
        {
            if (before.Find(member.Name) is not { } earlier || (member == after.Self && IsOfTheFuture(node, earlier)))
            {
                continue;
            }

            var (old, now) = (earlier.Record, member.Record);
            var order = now.Identity.Incarnation.CompareTo(old.Identity.Incarnation);
            order = order != 0 ? order : now.Refutation.CompareTo(old.Refutation);
            order = order != 0 ? order : now.State.CompareTo(old.State);
            Assert.That(order, Is.GreaterThanOrEqualTo(0), () =>
                $"{node.Name} went back from {old} to {now}. {node.Simulation.Describe()}"
            );
        }
    }

    private static bool IsOfTheFuture(SimulatedNode node, Member member) =>
        member.Record.Identity.Incarnation
        > SimulatedTime.TrueTime(node.Simulation).ToUnixTimeMilliseconds() + SwimTiming.MaximumIncarnationLead;
}
