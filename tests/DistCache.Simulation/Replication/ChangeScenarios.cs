namespace DistCache.Simulation.Replication;

/// <summary>Planned changes under load: every read on every node is as promised all the time, and every one is answered.</summary>
[Category("Slow")]
public sealed class ChangeScenarios
{
    /// <summary>At each of three callers: more than a thousand in all.</summary>
    private const double OperationsPerSecond = 340;

    private static readonly TimeSpan HalfASecond = TimeSpan.FromSeconds(0.5);

    [Test]
    public void Quiet_EveryReadIsAsPromised_OnEveryNode([Values(1, 2, 3, 5)] int nodes)
    {
        using var cluster = Loaded(nodes, nodes);
        cluster.Simulation.Run(TimeSpan.FromSeconds(30));
        End(cluster);
    }

    /// <summary>It rests for the sake of those who read: where nobody does, on neither side, it takes its time for nothing.</summary>
    [Test]
    public void Transfer_WhileCallersRead_DoesNotRestForItsRoundTrips() =>
        Assert.That(TimeToRestore(isRead: true), Is.LessThan(1.25 * TimeToRestore(isRead: false)));

    [Test]
    public void Join_From1To8_UnderLoad()
    {
        using var cluster = Loaded(1, seed: 1);
        for (var i = 1; i < 8; i++)
        {
            var node = cluster.Members.Add();
            node.Start();
            cluster.StartCaller(node);
            cluster.Simulation.Run(TimeSpan.FromSeconds(6));
        }

        End(cluster);
    }

    [Test]
    public void SecondJoin_WhileTheFirstOneImports()
    {
        using var cluster = Loaded(3, seed: 2);
        cluster.Members.Add().Start();
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(1_100));
        cluster.Members.Add().Start();
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));
        End(cluster);
    }

    [Test]
    public void Leave_From8To1_UnderLoad()
    {
        using var cluster = Loaded(8, seed: 3);
        for (var i = 7; i > 0; i--)
        {
            cluster.Nodes[i].Leave();
            cluster.Simulation.Run(TimeSpan.FromSeconds(6));
            Assert.That(cluster.Nodes[i].IsRunning, Is.False, () => $"It has not left. {cluster.Simulation.Describe()}");
        }

        End(cluster);
    }

    [Test]
    [ShortRun]
    public void RollingRestart_Graceful_UnderLoad([Range(1, 3)] int seed)
    {
        using var cluster = Loaded(3, seed, OperationsPerSecond);
        foreach (var node in cluster.Nodes)
        {
            node.Leave();
            cluster.Simulation.RunUntil(() => !node.IsRunning, TimeSpan.FromSeconds(15), "it leaves");
            node.Start();
            cluster.Simulation.Run(TimeSpan.FromSeconds(8));
            cluster.Settle();
        }

        End(cluster);
    }

    [Test]
    public void RollingRestart_ByCrash_UnderLoad_LosesNothing([Values(1)] int seed)
    {
        using var cluster = Loaded(3, seed, OperationsPerSecond);
        foreach (var node in cluster.Nodes)
        {
            node.Crash();
            cluster.Simulation.Run(TimeSpan.FromSeconds(8));
            node.Start();
            cluster.Simulation.Run(TimeSpan.FromSeconds(8));
            cluster.Settle();
        }

        End(cluster);
    }

    /// <summary>
    /// Nodes change their tables up to half a second after each other: for as long a write may be disowned by all who own its key by its writer's table, and
    /// by everybody else. A read may lack such a write meanwhile, but must be right afterwards.
    /// </summary>
    [Test]
    [ShortRun]
    public void TablesThatDiffer_ForHalfASecond_FailNoWrite(
        [Values(0, 1)] int replicaCount,
        [Values] bool newcomerIsLast,
        [Range(1, 3)] int seed
    )
    {
        using var cluster = new CacheCluster(3, seed, options: new ReplicationOptions { ReplicaCount = replicaCount }).Form();
        cluster.Judge.ExpectsFaults = true;
        cluster.StartLoad();
        CacheCluster.CacheOf(cluster.Nodes[1]).SlotMapDelay = HalfASecond / 2;
        CacheCluster.CacheOf(cluster.Nodes[2]).SlotMapDelay = newcomerIsLast ? TimeSpan.Zero : HalfASecond;
        var newcomer = cluster.Members.Add();
        newcomer.Start();
        cluster.Simulation.RunUntil(() => CacheCluster.CacheOf(newcomer).Membership.HasJoined, TimeSpan.FromSeconds(5), "it joins");
        CacheCluster.CacheOf(newcomer).SlotMapDelay = newcomerIsLast ? HalfASecond : TimeSpan.Zero;
        cluster.StartCaller(newcomer);
        cluster.Simulation.Run(TimeSpan.FromSeconds(6));
        cluster.Nodes[0].Leave();
        cluster.Simulation.Run(TimeSpan.FromSeconds(6));
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, () => cluster.Simulation.Describe());
        End(cluster);
    }

    /// <summary>
    /// Two nodes join at once, and the reader's table has them before their own. Both disown the keys that only they own, and no node has a new session's key.
    /// </summary>
    [Test]
    [ShortRun]
    public void TablesThatDiffer_ForHalfASecond_FailNoReadOfAMissingKey([Range(1, 3)] int seed)
    {
        using var cluster = new CacheCluster(1, seed).Form();
        SimulatedNode[] newcomers = [cluster.Members.Add(), cluster.Members.Add()];
        Array.ForEach(newcomers, static newcomer => newcomer.Start());
        cluster.Simulation.RunUntil(
            () => newcomers.All(static node => CacheCluster.CacheOf(node).Membership.HasJoined),
            TimeSpan.FromSeconds(5),
            "they join"
        );
        Array.ForEach(newcomers, static newcomer => CacheCluster.CacheOf(newcomer).SlotMapDelay = HalfASecond);

        List<Task<bool>> reads = [];
        for (var i = 0; i < 300; i++)
        {
            reads.Add(IsAnsweredAsync($"new session {i}"));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(20));
        }

        cluster.Simulation.RunUntil(() => reads.TrueForAll(static read => read.IsCompleted), TimeSpan.FromSeconds(2), "the reads end");
        Assert.That(CacheCluster.CacheOf(cluster.Nodes[0]).Engine.Context.Routing.Current.Owners, Has.Length.EqualTo(3));
        Assert.That(reads.Count(static read => !read.Result), Is.Zero, "unanswered reads");

        async Task<bool> IsAnsweredAsync(string key) => (await CacheCluster.CacheOf(cluster.Nodes[0]).ReadAsync(key)).Item1;
    }

    /// <summary>An owner dies while they differ: the other one may disown the key by its table.</summary>
    [Test]
    [ShortRun]
    public void Crash_WhileTablesDiffer_FailsNoWrite([Values(0.9, 1.1, 1.3, 1.5)] double secondsAfterTheJoin, [Range(1, 3)] int seed)
    {
        using var cluster = new CacheCluster(4, seed).Form();
        cluster.Judge.ExpectsFaults = true;
        cluster.StartLoad(operationsPerSecond: 150);
        CacheCluster.CacheOf(cluster.Nodes[1]).SlotMapDelay = HalfASecond / 2;
        var newcomer = cluster.Members.Add();
        newcomer.Start();
        cluster.Simulation.RunUntil(() => CacheCluster.CacheOf(newcomer).Membership.HasJoined, TimeSpan.FromSeconds(5), "it joins");
        CacheCluster.CacheOf(newcomer).SlotMapDelay = HalfASecond;
        cluster.StartCaller(newcomer);
        cluster.Simulation.Run(TimeSpan.FromSeconds(secondsAfterTheJoin));
        cluster.Nodes[2].Crash();
        cluster.Simulation.Run(TimeSpan.FromSeconds(6));
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, () => cluster.Simulation.Describe());
        End(cluster);
    }

    /// <summary>Nothing but the node's own word says when the next one may go; each goes without a word.</summary>
    [Test]
    [ShortRun]
    public void RollingRestart_ByCrash_WhenTheNodeSaysThatItMay_LosesNothing([Range(1, 3)] int seed)
    {
        using var cluster = Loaded(3, seed);
        cluster.Judge.ExpectsFaults = true;
        var waited = 0;
        foreach (var node in cluster.Nodes)
        {
            while (!cluster.IsSafeToStop(node))
            {
                Assert.That(waited++, Is.LessThan(3_000), () => cluster.Simulation.Describe());
                cluster.Simulation.Run(TimeSpan.FromMilliseconds(10));
            }

            node.Crash();
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(500));
            node.Start();
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(10));
        }

        End(cluster);
        Assert.That(waited, Is.Positive, "It was never unsafe: the scenario proves nothing.");
    }

    private static CacheCluster Loaded(int nodes, int seed, double operationsPerSecond = 50)
    {
        var cluster = new CacheCluster(nodes, seed).Form();
        cluster.StartLoad(operationsPerSecond);
        cluster.Simulation.Run(TimeSpan.FromSeconds(2));
        return cluster;
    }

    private static void End(CacheCluster cluster)
    {
        cluster.StopLoad();
        cluster.CheckEverything();
        Assert.That(cluster.Reads, Is.GreaterThan(0));
        TestContext.Out.WriteLine(
            $"{cluster.History.Acknowledged} writes acknowledged, {cluster.UnacknowledgedWrites} not, {cluster.Reads} reads."
        );
    }

    /// <summary>Of two nodes one starts anew and fetches two megabytes over slow links; seconds.</summary>
    private static double TimeToRestore(bool isRead)
    {
        using var cluster = new CacheCluster(2).Form();
        for (var i = 0; i < 2_000; i++)
        {
            Write(CacheCluster.CacheOf(cluster.Nodes[0]), i);
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(1));
        }

        // A fixed delay, because chance would add more to so few round trips than the comparison allows.
        cluster.Members.Network.Default = new Link(TimeSpan.FromMilliseconds(15), TimeSpan.FromMilliseconds(15));
        cluster.Nodes[1].Crash();
        cluster.Nodes[1].Start();
        if (isRead)
        {
            cluster.Judge.ExpectsFaults = true;
            cluster.StartLoad(on: [cluster.Nodes[0]]);
        }

        var started = cluster.Simulation.Elapsed;
        cluster.Settle();
        return (cluster.Simulation.Elapsed - started).TotalSeconds;

        static async void Write(CacheProcess cache, int i) => await cache.WriteAsync($"e{i}", i, valueBytes: 1_000);
    }
}
