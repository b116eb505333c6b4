using DistCache.Protocol;
using DistCache.Simulation.Locks;
using DistCache.Simulation.Membership;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Moves;

/// <summary>A process exits without stopping its host, and its address vanishes with it.</summary>
internal sealed class ExitScenarios
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    [TestCase(1, 1, 1)]
    [TestCase(3, 1, 3)]
    [TestCase(2, 0, 0)]
    [TestCase(4, 1, 1)]
    [TestCase(1, 1, 0)]
    public void Exit_InGoodOrder_CountsAsLeft_AndCallsMissedOnce(int servers, int clients, int number)
    {
        using var cluster = new CacheCluster(servers, clients: clients, profile: ClusterProfile.Lan).Form();
        var exiting = cluster.Nodes[number];
        SimulatedNode[] others = [.. cluster.Nodes.Except([exiting])];
        List<SimulatedNode> missed = [];
        Array.ForEach(others, node => CacheOf(node).Messages.Subscribe("c", static _ => { }, () => missed.Add(node)));
        cluster.Simulation.Run(8 * Second);
        missed.Clear();

        Exit(exiting);
        exiting.Crash(isMachineOff: true);
        cluster.Simulation.Run(45 * Second);

        Assert.That(others.Select(node => Cluster.StateOf(node, exiting)), Is.All.EqualTo(MemberState.Left), cluster.Simulation.Describe);
        Assert.That(missed, Is.EquivalentTo(others), cluster.Simulation.Describe);
    }

    [Test]
    public void Exit_UntilTheProcessEnds_KeepsItsCallsAndItsLock(
        [Values(1, 2, 3)] int servers,
        [Values] bool isClient,
        [Values] bool hasMajorityLocks
    )
    {
        using var cluster = new CacheCluster(servers, options: new() { MajorityLocks = hasMajorityLocks }, clients: 1).Form();
        var (simulation, exiting) = (cluster.Simulation, isClient ? cluster.Clients[0] : cluster.Nodes[0]);
        var job = new Contenders(simulation, "job", lease: 6 * Second).On(exiting);
        simulation.RunUntil(() => job.Holders.Length == 1, 60 * Second, "the lock is held");
        job.On(cluster.Nodes.Except([exiting]));
        cluster.StartLoad(on: [exiting]);

        Exit(exiting);
        simulation.Run(20 * Second);

        Assert.That(job.Terms, Is.EqualTo([exiting]).And.EqualTo(job.Holders), simulation.Describe);
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, simulation.Describe);
        cluster.CheckErrors();
    }

    [Test]
    public void Exit_AfterAnIncompleteHandoff_IsRepaired_AndCallsMissed()
    {
        using var moving = new MovingCluster(3);
        var keys = moving.Write(MovingCluster.Keys("k", 50));
        List<string> missed = [];
        CacheOf(moving[0]).Messages.Subscribe("c", static _ => { }, () => missed.Add("messages"));
        CacheOf(moving[0]).Messages.Watch("", static _ => { }, () => missed.Add("keys"));
        moving.Run(seconds: 8);
        missed.Clear();
        moving.Simulation.Network.Loses = static message =>
            message is StampedReply { Reply: TransferReply } or StampedRequest { Request: ReplicateRequest };
        CacheOf(moving[1]).ShutdownTimeout = Second / 2;

        Exit(moving[1]);
        moving[1].Crash(isMachineOff: true);
        Assert.That(CountCopies(), Is.LessThan(2 * keys.Length));
        moving.Simulation.Network.Loses = null;
        moving.Run(seconds: 10);

        Assert.That(Cluster.StateOf(moving[0], moving[1]), Is.EqualTo(MemberState.Left));
        Assert.That(CountCopies(), Is.EqualTo(2 * keys.Length), moving.Simulation.Describe);
        Assert.That(missed, Does.Contain("messages").And.Contain("keys"));

        int CountCopies() => moving.Simulation.RunningNodes.Sum(node => keys.Count(key => CacheOf(node).Held(key) is not null));
    }

    [Test]
    public void Exit_OfTheLastServerBesideAClient_KeepsItsLastWriteOnDisk()
    {
        using var cluster = new CacheCluster(1, disks: 1, clients: 1).Form();
        var server = cluster.Nodes[0];
        cluster.Simulation.Run(10 * Second);
        var write = CacheOf(server).WriteAsync("k", 7);
        cluster.Simulation.RunUntil(() => write.IsCompleted, Second, "the write ends");

        Exit(server);
        server.Crash(isMachineOff: true);
        server.Start();
        cluster.Simulation.RunUntil(() => CacheOf(server).HasStarted, 40 * Second, "the server starts");

        Assert.That(CacheOf(server).Held("k")?.Value, Is.EqualTo(7), cluster.Simulation.Describe);
    }

    [Test]
    public void ExitProgress_OfASlowHandoff_KeepsRising([Values] bool hasLeaveTimeout)
    {
        using var moving = new MovingCluster(3);
        var keys = moving.Write(MovingCluster.Keys("k", 2_000));
        var cache = CacheOf(moving[1]);
        cache.ShutdownTimeout = 300 * Second;
        cache.LeaveOptions.LeaveTimeout = hasLeaveTimeout ? 300 * Second : cache.LeaveOptions.LeaveTimeout;
        moving.SlowDown();
        var startedAt = moving.Simulation.Elapsed;

        var exit = cache.ExitAsync();
        for (var steps = 0; !exit.IsCompleted && steps < 100_000; steps++)
        {
            var progress = cache.Engine.Lifecycle.ExitProgress;
            moving.Simulation.RunUntil(() => exit.IsCompleted || cache.Engine.Lifecycle.ExitProgress > progress, 3 * Second, "progress");
        }

        Assert.That(moving.Simulation.Elapsed - startedAt, Is.GreaterThan(10 * Second));
        Assert.That(keys.Select(cache.Held), Is.All.Null);
    }

    [Test]
    public void ExitProgress_BesideAPausedMember_StandsStillWithinSeconds()
    {
        using var cluster = new CacheCluster(3, profile: ClusterProfile.Lan).Form();
        cluster.StartLoad();
        cluster.Simulation.Run(5 * Second);
        cluster.StopLoad();
        var cache = CacheOf(cluster.Nodes[1]);
        cluster.Nodes[2].Pause();

        var exit = cache.ExitAsync();
        cluster.Simulation.Run(4 * Second);
        var progress = cache.Engine.Lifecycle.ExitProgress;
        cluster.Simulation.Run(Second);

        Assert.That(exit.IsCompleted, Is.False);
        Assert.That(cache.Engine.Lifecycle.ExitProgress, Is.EqualTo(progress), cluster.Simulation.Describe);
    }

    private static void Exit(SimulatedNode node)
    {
        var exit = CacheOf(node).ExitAsync();
        node.Simulation.RunUntil(() => exit.IsCompletedSuccessfully, 60 * Second, "the exit hook ends");
    }
}
