namespace DistCache.Simulation.Replication;

/// <summary>A cleared prefix is gone at all members that answer when the clear has ended, and later at the others.</summary>
public sealed class ClearScenarios
{
    private const int Keys = 20;

    /// <summary>Clears are told again every second; the rest is for the answers.</summary>
    private static readonly TimeSpan HeardWithin = TimeSpan.FromSeconds(2);

    [Test]
    [ShortRun]
    public void Clear_WithClocksThatDiffer_RemovesAllThatWasAcknowledgedAndNothingElse([Range(1, 5)] int seed)
    {
        using var cluster = new CacheCluster(5, seed);
        for (var i = 0; i < cluster.Nodes.Count; i++)
        {
            cluster.Nodes[i].ClockError = TimeSpan.FromMinutes(i * 7 % 5);
        }

        cluster.Form();
        WriteAll(cluster, "old:", value: 1);
        WriteAll(cluster, "other:", value: 1);

        foreach (var node in cluster.Nodes)
        {
            Assert.That(Await(cluster, CacheCluster.CacheOf(node).ClearAsync("old:")), Is.Empty);
            CheckAll(cluster, "old:", expected: null);
            CheckAll(cluster, "other:", expected: 1);

            WriteAll(cluster, "old:", value: 2);
            CheckAll(cluster, "old:", expected: 2);
        }

        cluster.CheckQuiet();
    }

    /// <summary>The writer's clock is ahead, and the node that clears has not heard of the write.</summary>
    [Test]
    [ShortRun]
    public void Clear_RightAfterAWriteElsewhere_RemovesIt([Range(1, 5)] int seed)
    {
        using var cluster = new CacheCluster(5, seed);
        var writer = cluster.Nodes[4];
        writer.ClockError = TimeSpan.FromMinutes(5);
        cluster.Form();
        for (var i = 0; i < Keys; i++)
        {
            Await(cluster, CacheCluster.CacheOf(writer).WriteAsync($"old:{i}", 1));
            Await(cluster, CacheCluster.CacheOf(cluster.Nodes[i % 4]).ClearAsync("old:"));
            Assert.That(Await(cluster, CacheCluster.CacheOf(writer).ReadAsync($"old:{i}")).Value, Is.Null, () =>
                $"old:{i}. {cluster.Simulation.Describe()}"
            );
        }
    }

    [Test]
    [Category("Slow")]
    public void Member_ThatWasAwayDuringAClear_BringsNothingBack([Values] bool isPaused, [Values(0.7, 4, 20, 150)] double seconds)
    {
        using var cluster = new CacheCluster(3, seed: 1 + (int)seconds).Form();
        WriteAll(cluster, "old:", value: 1);
        var away = cluster.Nodes[1];
        if (isPaused)
        {
            away.Pause();
        }
        else
        {
            cluster.Members.Isolate(away);
        }

        var unresponsive = Await(cluster, CacheCluster.CacheOf(cluster.Nodes[0]).ClearAsync("old:"));
        cluster.Simulation.Run(TimeSpan.FromSeconds(seconds));
        away.Resume();
        cluster.Members.Network.Heal();
        cluster.Settle();
        cluster.Simulation.Run(HeardWithin);

        Assert.That(unresponsive, Is.EqualTo(new[] { away.Name }));
        CheckAll(cluster, "old:", expected: null);
        cluster.Simulation.Run(2 * Storage.EntryStore.SweepInterval);
        Assert.That(cluster.Nodes.Sum(node => CacheCluster.CacheOf(node).Store.Statistics.Entries), Is.Zero, "its memory is free");
    }

    [Test]
    [ShortRun]
    public void Newcomer_AfterAClear_ServesNothingOfIt([Range(1, 5)] int seed)
    {
        using var cluster = new CacheCluster(3, seed).Form();
        WriteAll(cluster, "old:", value: 1);
        Await(cluster, CacheCluster.CacheOf(cluster.Nodes[0]).ClearAsync("old:"));
        var newcomer = cluster.Members.Add();
        newcomer.Start();

        for (var i = 0; i < 20; i++)
        {
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(250));
            CheckAll(cluster, "old:", expected: null);
        }
    }

    /// <summary>The others tell each other what only some have heard.</summary>
    [Test]
    [Category("Slow")]
    [ShortRun]
    public void Clear_WhoseNodeCrashesMeanwhile_HoldsEverywhereOrNowhere([Range(1, 20)] int seed)
    {
        using var cluster = new CacheCluster(5, seed).Form();
        WriteAll(cluster, "old:", value: 1);
        _ = CacheCluster.CacheOf(cluster.Nodes[0]).ClearAsync("old:");
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(0.2 * seed));
        cluster.Nodes[0].Crash();
        cluster.Settle();
        cluster.Simulation.Run(HeardWithin);

        var first = Await(cluster, CacheCluster.CacheOf(cluster.Nodes[1]).ReadAsync("old:0")).Value;
        CheckAll(cluster, "old:", expected: first);
    }

    private static void WriteAll(CacheCluster cluster, string prefix, int value)
    {
        for (var i = 0; i < Keys; i++)
        {
            var writer = CacheCluster.CacheOf(cluster.Nodes[i % cluster.Nodes.Count]);
            Assert.That(
                Await(cluster, writer.WriteAsync($"{prefix}{i}", value)),
                $"{prefix}{i} is acknowledged. {cluster.Simulation.Describe()}"
            );
        }
    }

    private static void CheckAll(CacheCluster cluster, string prefix, int? expected)
    {
        foreach (var node in cluster.Simulation.RunningNodes)
        {
            for (var i = 0; i < Keys; i++)
            {
                var (answered, value) = Await(cluster, CacheCluster.CacheOf(node).ReadAsync($"{prefix}{i}"));
                Assert.That((answered, value), Is.EqualTo((true, expected)), () =>
                    $"{prefix}{i} at {node.Name}. {cluster.Simulation.Describe()}"
                );
            }
        }
    }

    private static T Await<T>(CacheCluster cluster, Task<T> task)
    {
        cluster.Simulation.RunUntil(() => task.IsCompleted, TimeSpan.FromSeconds(10), "it ends");
        return task.GetAwaiter().GetResult();
    }
}
