using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Persistence;

/// <summary>Servers with folders join two stable servers, are killed, and never come back.</summary>
internal sealed class ShortLivedMemberScenarios : DiskScenarios
{
    private const int ShortLived = 11;
    private const int Counters = 100;

    [Test]
    [Category("Slow")]
    [ShortRun(OneCaseIn = 5)]
    public void Servers_ThatAreKilledOneAfterAnother_LeaveNoCounterRefused(
        [Values(0.5, 2, 5)] double life,
        [Values(0, 1)] double pause,
        [Values] ClusterProfile profile
    )
    {
        using var cluster = StablePair(profile);
        for (var i = 0; i < ShortLived; i++)
        {
            var node = Add(cluster);
            cluster.Simulation.Run(TimeSpan.FromSeconds(life));
            node.Crash();
            cluster.Simulation.Run(TimeSpan.FromSeconds(pause));
        }

        // A server that joins now has seen none of this, and relies on the roster alone.
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        Add(cluster);
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));

        Assert.That(Increment(cluster, "new").Count(static sum => sum != 1), Is.Zero, cluster.Simulation.Describe);
        Assert.That(Increment(cluster, "old"), Is.All.EqualTo(2));
        Assert.That(
            cluster.Simulation.RunningNodes.Select(static node => CacheCluster.CacheOf(node).Engine.Restart.Roster.Refusal),
            Is.All.Null
        );
    }

    /// <summary>These servers were the only owners of some counters, which are now in their files alone.</summary>
    [Test]
    public void Servers_ThatAreKilledTogether_LeaveOnlyTheirOwnCountersRefused_UntilTheyAreBack()
    {
        using var cluster = StablePair();
        SimulatedNode[] added = [Add(cluster), Add(cluster), Add(cluster)];
        cluster.Simulation.Run(TimeSpan.FromSeconds(15));
        var (theirOld, theirNew) = (AreTheirs("old"), AreTheirs("new"));
        Array.ForEach(added, static node => node.Crash());
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));

        Assert.That(Increment(cluster, "old"), Is.EqualTo(theirOld.Select(static isTheirs => isTheirs ? (long?)null : 2)));
        Assert.That(Increment(cluster, "new"), Is.EqualTo(theirNew.Select(static isTheirs => isTheirs ? (long?)null : 1)));
        StartAtOnce(added);
        WaitForLoads(cluster);
        Assert.That(Increment(cluster, "old"), Is.EqualTo(theirOld.Select(static isTheirs => isTheirs ? 2 : 3)));

        bool[] AreTheirs(string prefix) =>
            [.. Enumerable.Range(0, Counters).Select(i => cluster.OwnersOf($"{prefix}{i}", cluster.Nodes[0]).All(added.Contains))];
    }

    private static CacheCluster StablePair(ClusterProfile profile = ClusterProfile.Fast)
    {
        var cluster = new CacheCluster(2, disks: 3 + ShortLived, profile: profile).Form();
        Assert.That(Increment(cluster, "old"), Is.All.EqualTo(1));
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        return cluster;
    }

    private static SimulatedNode Add(CacheCluster cluster)
    {
        var node = cluster.Members.Add();
        node.Start();
        return node;
    }

    /// <summary>Null for each counter that is refused.</summary>
    private static long?[] Increment(CacheCluster cluster, string prefix)
    {
        var items = CacheCluster.CacheOf(cluster.Nodes[0]).Caches.Items;
        var sums = Enumerable.Range(0, Counters).Select(i => items.IncrementAsync($"{prefix}{i}", 1).AsTask()).ToList();
        cluster.Simulation.RunUntil(() => sums.TrueForAll(static sum => sum.IsCompleted), StartLimit, "the increments end");
        return [.. sums.Select(static sum => sum.Exception?.InnerException is DistCacheUnavailableException ? (long?)null : sum.Result)];
    }
}
