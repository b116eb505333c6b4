namespace DistCache.ClusterTests;

/// <summary>Processes that have just joined take copies before they count for the slot map.</summary>
[Platform(Unix)]
[Category("Processes")]
[Parallelizable]
internal sealed class NewcomerTests : ClusterTest
{
    private const int Sessions = 100;

    [Test]
    public async Task FirstNode_KilledAsSoonAsTheOthersAreMembers_TakesNoSessionWithIt()
    {
        // Profile Lan has the longer settle window, 3 s. The sessions must be written within it.
        var cluster = NewCluster(3, NodeHost.ConsoleRole, "--DistCache:Cluster:Profile=Lan", "--DistCache:Replication:Timeout=00:00:20");
        await cluster.StartAsync(0);
        var newcomers = Task.WhenAll(cluster.StartAsync(1), cluster.StartAsync(2));
        await cluster.WaitUntilAsync("the others are members", async () => (await cluster[0].ViewAsync()).Alive.Count() == 3);

        // By the first node: it takes a while until the others have said that they are ready.
        var sessions = Enumerable.Range(0, Sessions).ToDictionary(i => $"session:{i}", i => $"visitor {i}");
        await Task.WhenAll(sessions.Select(session => cluster[0].SetAsync(session.Key, session.Value)));
        var share = (await cluster[0].ViewAsync()).Find(Cluster.NameOf(0))!.Share;
        await cluster[0].KillAsync();
        await newcomers;

        Assert.That(share, Is.EqualTo(1), "The sessions are written before the newcomers own slots.");
        await AssertHoldsAsync(cluster, sessions);
    }
}
