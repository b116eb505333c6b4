namespace DistCache.ClusterTests;

/// <summary>Processes that have just joined take copies before they count for the slot map.</summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class NewcomerTests : ClusterTest
{
    private const int Sessions = 100;
    private const string Refusal = "unavailable";

    [Test]
    public async Task FirstNode_KilledAsSoonAsTheOthersAreMembers_TakesNoSessionWithIt()
    {
        // Profile Lan has the longer settle window, 3 s. The sessions must be written within it.
        var cluster = NewCluster(3, NodeHost.ConsoleRole, "--DistCache:Replication:Timeout=00:00:20");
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

    [Test]
    public async Task Newcomer_WhileTheOldInstanceIsPaused_MissesNoStoredEntry()
    {
        // Profile Lan declares the paused node dead only after several seconds. Without replicas, the import begins with the slots.
        var cluster = NewCluster(2, NodeHost.ConsoleRole, "--DistCache:Replication:ReplicaCount=0");
        await cluster.StartAsync(0);
        var value = new string('v', 2_000);
        string[] keys = [.. Enumerable.Range(0, Sessions).Select(static i => $"entry:{i}")];
        await cluster[0].SetAsync(keys, value);

        await cluster.StartAsync(1);
        await cluster.WaitUntilAsync("the newcomer is a member", async () => (await cluster[1].ViewAsync()).Alive.Count() == 2);
        cluster[0].Pause();
        await cluster.WaitUntilAsync("the newcomer owns slots", async () =>
            (await cluster[1].ViewAsync()).Find(Cluster.NameOf(1))!.Share > 0
        );
        var values = await Task.WhenAll(keys.Select(ReadOrRefusalAsync));
        cluster[0].Continue();

        Assert.That(values, Has.None.Null, "A stored entry was reported as absent.");
        Assert.That(values, Is.All.EqualTo(Refusal), "The old instance is paused before the newcomer has any entry.");
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, keys.ToDictionary(static key => key, _ => value));

        async Task<string?> ReadOrRefusalAsync(string key)
        {
            try
            {
                return await cluster[1].GetAsync(key);
            }
            catch (NodeErrorException exception) when (exception.IsUnavailable)
            {
                return Refusal;
            }
        }
    }
}
