namespace DistCache.Simulation.Replication;

/// <summary>Clocks that are wrong by days, as after a boot without a time server, and are set right while the node runs.</summary>
[Category("Slow")]
public sealed class ClockScenarios
{
    private const int ClockCorrected = 309;

    private static readonly TimeSpan TwoDays = TimeSpan.FromDays(2);

    /// <summary>Seeds are dialled again within 7.5 s; the node waits for ten seconds before it believes its clock.</summary>
    private static readonly TimeSpan RejoinLimit = TimeSpan.FromSeconds(60);

    [Test]
    [ShortRun]
    public void Clock_TwoDaysAheadAtTheStartAndThenSetRight_LetsTheNodeJoin([Range(1, 5)] int seed)
    {
        using var cluster = new CacheCluster(3, seed);
        var wrong = cluster.Nodes[2];
        wrong.ClockError = TwoDays;
        cluster.StartNodesApart(wrong);
        WriteAll(cluster, wrong);
        Assert.That(CacheCluster.CacheOf(wrong).Store.Statistics.Entries, Is.EqualTo(40), "it serves alone");

        wrong.ClockError = TimeSpan.Zero;
        cluster.Simulation.RunUntil(cluster.Members.IsOne, RejoinLimit, "it joins");

        cluster.Settle();
        Assert.That(cluster.Simulation.Trace.ToString(), Does.Contain("40 entries"));
        Assert.That(
            cluster.Nodes.Select(node => cluster.Simulation.Trace.Events.GetValueOrDefault((node.Name, ClockCorrected))),
            Is.EqualTo(new[] { 0, 0, 1 })
        );

        // A later write wins, wherever it is made: nothing of the future is left.
        foreach (var node in cluster.Nodes)
        {
            WriteAll(cluster, node);
            cluster.CheckReads();
        }

        cluster.CheckEverything();
    }

    /// <summary>As the containers of one machine. They refuse each other as soon as one goes on by its own clock.</summary>
    [Test]
    [ShortRun]
    public void Clocks_OfAllTwoDaysAheadAndThenSetRight_MakeOneClusterAgain([Range(1, 5)] int seed)
    {
        using var cluster = new CacheCluster(3, seed);
        foreach (var node in cluster.Nodes)
        {
            node.ClockError = TwoDays;
        }

        cluster.Form();
        foreach (var node in cluster.Nodes)
        {
            node.ClockError = TimeSpan.Zero;
        }

        var newcomer = cluster.Members.Add();
        newcomer.Start();
        cluster.Simulation.Run(2 * RejoinLimit);

        cluster.Settle();
        WriteAll(cluster, newcomer);
        cluster.CheckEverything();
    }

    /// <summary>A clock that is set back by mistake looks the same. Where there is no other node, there is nothing to gain.</summary>
    [Test]
    public void Clock_OfALoneNodeSetBackByTwoDays_DropsNothing()
    {
        using var cluster = new CacheCluster(1);
        cluster.Form();
        WriteAll(cluster, cluster.Nodes[0]);

        cluster.Nodes[0].ClockError = -TwoDays;
        cluster.Simulation.Run(TimeSpan.FromMinutes(5));

        cluster.CheckReads();
    }

    /// <summary>Others accept such a clock, so the node has never been out.</summary>
    [Test]
    public void Clock_TwentyHoursAheadAndThenSetRight_DropsNothing()
    {
        using var cluster = new CacheCluster(3);
        cluster.Nodes[2].ClockError = TimeSpan.FromHours(20);
        cluster.Form();
        WriteAll(cluster, cluster.Nodes[2]);

        cluster.Nodes[2].ClockError = TimeSpan.Zero;
        cluster.Simulation.Run(TimeSpan.FromMinutes(5));

        cluster.CheckEverything();
    }

    private static void WriteAll(CacheCluster cluster, SimulatedNode node)
    {
        for (var i = 0; i < 40; i++)
        {
            var write = cluster.WriteAsync(node, $"k{i}");
            cluster.Simulation.RunUntil(() => write.IsCompleted, 3 * cluster.Options.Timeout, "it is written");
        }
    }
}
