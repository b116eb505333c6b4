using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Persistence;

/// <summary>One member takes much longer for its start than the others.</summary>
[Category("Slow")]
internal sealed class SlowRestartScenarios : DiskScenarios
{
    /// <summary>The last one to stop has everything.</summary>
    [Test]
    [Category("Extended")]
    public void Member_ThatChecksItsFilesForLong_IsWaitedFor(
        [ValueSource(nameof(Seeds))] int seed,
        [Values(20, 90)] int seconds,
        [Values] bool hasOneNoFiles
    )
    {
        using var cluster = Loaded(3, seed);
        StopOneByOne(cluster, secondsApart: 6);
        if (hasOneNoFiles)
        {
            cluster.Nodes[0].Disk.Replace();
        }

        SlowDown(cluster.Nodes[2], seconds);
        StartAtOnce(cluster.Nodes);
        CheckFirstReads(cluster, StartLimit + TimeSpan.FromSeconds(seconds));
    }

    [Test]
    public void Member_ThatChecksItsFilesForTooLong_OpensAndLoadsThemLater()
    {
        using var cluster = Loaded(1, seed: 1);
        var node = cluster.Nodes[0];
        node.Crash();
        node.Disk.Delay = TimeSpan.FromSeconds(15);
        node.Start();
        cluster.Simulation.RunUntil(() => CacheCluster.CacheOf(node).HasStarted, TimeSpan.FromMinutes(11), "it opens");
        Assert.That(CacheCluster.CacheOf(node).Store.Statistics.Entries, Is.Zero);
        node.Disk.Delay = TimeSpan.Zero;
        WaitForLoads(cluster);
        cluster.CheckReads();
    }

    /// <summary>It is a member from its join on, so callers would wait for it.</summary>
    [Test]
    public void Node_ThatReturnsToARunningCluster_DoesNotWaitForItsCheck([ValueSource(nameof(Seeds))] int seed)
    {
        using var cluster = Loaded(3, seed);
        var node = cluster.Nodes[2];
        node.Crash();
        cluster.Settle();
        var before = node.Disk.Names.ToArray();
        SlowDown(node, seconds: 20);
        node.Start();
        CheckFirstReads(cluster, TimeSpan.FromSeconds(3));
        cluster.Simulation.RunUntil(() => !node.Disk.Names.Intersect(before).Any(), StartLimit, "its files are gone");
        Assert.That(node.Disk.SetAside, Is.Empty, "The cluster has had all its entries.");
        Assert.That(cluster.Simulation.Trace.Events.Keys, Has.None.EqualTo(("n2", 801)));
    }

    [Test]
    public void Member_ThatAnswersLate_IsWaitedFor(
        [ValueSource(nameof(Seeds))] int seed,
        [Values(2, 3)] int nodes,
        [Values] bool haveAllFolders
    )
    {
        using var cluster = Loaded(nodes, seed, disks: haveAllFolders ? nodes : 2);
        CrashAll(cluster);
        cluster.Nodes.ElementAtOrDefault(2)?.Disk.Replace();
        StartAtOnce(cluster.Nodes);
        foreach (var cache in cluster.Nodes.Take(2).Select(CacheCluster.CacheOf))
        {
            cache.IsTooBusyToTell = true;
            cluster.Simulation.Schedule(TimeSpan.FromSeconds(10), null, () => cache.IsTooBusyToTell = false);
        }

        CheckFirstReads(cluster, StartLimit);
    }

    [Test]
    public void Member_ThatNeverAnswers_HoldsUpTheStartForABoundedTime_AndNoNodeThatReturns()
    {
        using var cluster = Loaded(3, seed: 1);
        CrashAll(cluster);
        StartAtOnce(cluster.Nodes);
        CacheCluster.CacheOf(cluster.Nodes[0]).IsTooBusyToTell = true;
        CheckFirstReads(cluster, StartLimit);
        cluster.Settle();
        cluster.Nodes[2].Crash();
        cluster.Nodes[2].Start();
        cluster.Simulation.RunUntil(() => CacheCluster.CacheOf(cluster.Nodes[2]).HasStarted, TimeSpan.FromSeconds(5), "it has started");
    }

    [Test]
    public void Start_ThatTakesLong_LogsHowFarItIs()
    {
        using var cluster = Loaded(2, seed: 1);
        var trace = cluster.Simulation.Trace;
        CrashAll(cluster);
        cluster.Nodes[0].Disk.Delay = TimeSpan.FromSeconds(0.5);
        StartAtOnce(cluster.Nodes);
        CheckFirstReads(cluster, 2 * StartLimit);
        Assert.That(
            trace.ToString(),
            Does.Match(@"n0 .*has checked [1-9]\d* bytes")
                .And.Match(@"n0 .*has read [1-9]\d* of \d+ bytes")
                .And.Match("n1 .*waits until the other members")
        );
        var lines = trace.Events[("n0", 806)];
        cluster.Simulation.Run(TimeSpan.FromSeconds(15));
        Assert.That(trace.Events[("n0", 806)], Is.EqualTo(lines));
    }

    private static void SlowDown(SimulatedNode node, int seconds)
    {
        node.Disk.Delay = TimeSpan.FromSeconds(5);
        node.Simulation.Schedule(TimeSpan.FromSeconds(seconds), null, () => node.Disk.Delay = TimeSpan.Zero);
    }
}
