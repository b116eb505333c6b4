using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Tests.Replication;

namespace DistCache.Tests.Routing;

public sealed class UnresponsiveOwnersTests
{
    /// <summary>As a split heals, the reporter still takes "b" for dead. Only the slot without that owner is in doubt.</summary>
    [Test]
    public void Report_ThatNamesAnOwnerWhichIsBack_LeavesNoWaitForItsSlots()
    {
        using var cluster = new InMemoryCluster("a", "b");
        var (routing, back) = (cluster.Nodes[0].Engine.Context.Routing, cluster.Nodes[1]);
        var (shared, other) = (Slot.Of("shared"u8), Slot.Of("other"u8));

        routing.Unresponsive.Merge(
            [
                new UnresponsiveOwner(new(NodeName.Parse("c"), 1), new("c", 1), [shared, other], 0, 60_000),
                new UnresponsiveOwner(back.Identity, back.Address, [shared], 0, 60_000),
            ],
            routing.Current
        );

        Assert.That(routing.Unresponsive.AwaitsOwnerOf(shared), Is.False);
        Assert.That(routing.Unresponsive.AwaitsOwnerOf(other), Is.True);
    }
}
