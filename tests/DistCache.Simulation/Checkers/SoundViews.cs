using DistCache.Membership;

namespace DistCache.Simulation.Checkers;

/// <summary>
/// Checks that each view is sorted by name, has no name twice, and contains its own node. The slot map must have no client. It must have a
/// live member, unless the node has left or is a client without a live server.
/// </summary>
internal sealed class SoundViews : IChecker
{
    public void CheckView(SimulatedNode node, MembershipView before, MembershipView after)
    {
        var names = after.Members.Select(member => member.Name).ToArray();
        var isSound =
            names.Zip(names.Skip(1)).All(pair => pair.First.CompareTo(pair.Second) < 0)
            && after.Members.Contains(after.Self)
            && after.Self.Name == node.Identity.Name
            && !after.Members.Any(static member => member is { IsClient: true, IsSettled: true })
            && names.Length <= SwimTiming.MaximumMembers
            && (
                after.Self.State == MemberState.Left
                || (after.Self.IsClient && !after.Servers.Any(static server => server.IsLive))
                || after.Members.Any(member => member.IsSettled && member.State is not (MemberState.Dead or MemberState.Left))
            );
        Assert.That(isSound, Is.True, () => $"{node.Name} has an unsound view: {after}. {node.Simulation.Describe()}");
    }
}
