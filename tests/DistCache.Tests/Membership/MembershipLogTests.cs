using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Tests.Membership;

internal sealed class MembershipLogTests
{
    [TestCase("it said so", "Member b has left the cluster.")]
    [TestCase(
        MemberChange.EndedWhileLeaving + "its address refuses connections",
        "Member b has left the cluster, but may not have finished its hand-over: it was leaving, and its address refuses connections."
    )]
    public void Member_ThatEnds_IsToldFromOneThatWasKilledInItsHandOver(string why, string line)
    {
        var (log, actions) = (new LineLogger(), new SwimActions());
        actions.Changes.Add(new MemberChange(new NodeIdentity(NodeName.Parse("b"), 1), MemberState.Leaving, MemberState.Left, why));

        new MembershipLog(log).Write(actions, NodeName.Parse("a"), isJoining: false);

        Assert.That(log.Collector.LatestRecord.Message, Is.EqualTo(line));
    }
}
