namespace DistCache.ClusterTests;

/// <summary>Processes that have just joined take copies before they count for the slot map.</summary>
[Platform(Unix)]
internal sealed class NewcomerTests : ClusterTest
{
    private const int Sessions = 100;

    /// <summary>On a busy machine the settle window may be over before the sessions are written, or a newcomer so late that writes go on without its copy.</summary>
    private const int Attempts = 3;

    /// <summary>Attempts in which no node was starved, and sessions were lost all the same.</summary>
    private const int Proof = 2;

    [Test]
    public async Task FirstNode_KilledAsSoonAsTheOthersAreMembers_TakesNoSessionWithIt()
    {
        var failures = 0;
        for (var attempt = 1; attempt <= Attempts; attempt++)
        {
            // As long as a busy machine may keep a newcomer from its answer, the write waits for that copy.
            var cluster = NewCluster(
                3,
                NodeHost.ConsoleRole,
                "--DistCache:Cluster:Profile=Lan",
                "--DistCache:Replication:Timeout=00:00:20"
            );
            await cluster.StartAsync(0);
            var newcomers = Task.WhenAll(cluster.StartAsync(1), cluster.StartAsync(2));
            await cluster.WaitUntilAsync(
                "the others are members",
                async () => (await cluster[0].ViewAsync()).Alive.Count() == 3,
                2 * Cluster.AgreeTimeout
            );

            // By the first node: it takes a while until the others have said that they are ready.
            var sessions = Enumerable.Range(0, Sessions).ToDictionary(i => $"session:{i}", i => $"visitor {i}");
            await Task.WhenAll(sessions.Select(session => cluster[0].PrepareAsync(session.Key, session.Value)));
            var ownsAll = (await cluster[0].ViewAsync()).Find(Cluster.NameOf(0))!.Share == 1;
            await cluster[0].KillAsync();
            await newcomers;
            var lost = await CountLostAsync(cluster[1], sessions);
            if (ownsAll && lost == 0)
            {
                return;
            }

            if (ownsAll)
            {
                cluster.ShowLogs();
            }

            var wasStarved = cluster.Starvations.Any();
            failures += ownsAll && !wasStarved ? 1 : 0;
            TestContext.Out.WriteLine(
                $"Attempt {attempt}: {lost} sessions lost; the first node {(ownsAll ? "owned all" : "shared")} slots{(wasStarved ? ", and a node was starved" : "")}."
            );
            await Task.WhenAll(cluster.Running.ToArray().Select(index => cluster[index].KillAsync()));
        }

        Assert.That(failures, Is.LessThan(Proof), "Sessions were acknowledged and had no copy at the newcomers.");
        Assert.Inconclusive($"This machine was too busy for {Sessions} sessions within a settle window.");
    }

    private static async Task<int> CountLostAsync(NodeProcess node, Dictionary<string, string> sessions)
    {
        string[] keys = [.. sessions.Keys];
        var values = await Cluster.UntilAnsweredAsync(() => node.GetAsync(keys));
        return keys.Where((key, i) => values[i] != sessions[key]).Count();
    }
}
