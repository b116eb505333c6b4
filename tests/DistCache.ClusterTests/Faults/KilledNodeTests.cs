namespace DistCache.ClusterTests;

/// <summary>
/// The quick tier's only test with real processes. It runs on every system and beside other test projects, so it sends no signal, has
/// long time limits, and takes profile Lan, which is slower to declare a busy node dead.
/// </summary>
internal sealed class KilledNodeTests : ClusterTest
{
    private const int Keys = 500;

    [Test]
    public async Task KilledNode_LosesNoAcknowledgedWrite_AndIsTakenBackOnTheSamePort()
    {
        var cluster = NewCluster(3, NodeHost.ConsoleRole, "--DistCache:Replication:Timeout=00:00:20");
        await cluster.StartAllAsync();
        var former = (await cluster[0].ViewAsync()).Find(Cluster.NameOf(1))!.Incarnation;
        var entries = await FillAsync(cluster, Keys, "early");

        await cluster.WaitUntilSafeAsync();
        await cluster[1].KillAsync();
        await AssertHoldsAsync(cluster, entries);
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);
        var late = await FillAsync(cluster, Keys, "late");

        await cluster.StartAsync(1);
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);
        await AssertHoldsAsync(cluster, late);
        foreach (var index in cluster.Running)
        {
            var seen = (await cluster[index].ViewAsync()).Find(Cluster.NameOf(1))!;
            Assert.That(seen.Incarnation, Is.GreaterThan(former), $"a new life, as {Cluster.NameOf(index)} sees it");
        }
    }
}
