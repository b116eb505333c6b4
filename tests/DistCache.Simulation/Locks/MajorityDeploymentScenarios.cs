using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Locks;

/// <summary>The majority rule in deployments that restart or replace servers, and do not wait until a stop is safe.</summary>
[Category("Slow")]
internal sealed class MajorityDeploymentScenarios : MajorityScenario
{
    [Test]
    public void Job_WhenAllOldServersStopJustAfterTheNewOnesStart_MovesToANewServer(
        [Values(1, 3)] int servers,
        [Values(20, 300, 1_500)] int overlapMilliseconds
    )
    {
        Form(servers);
        var old = Nodes;
        RunJobOn(old[0]);

        Start([.. old.Select(_ => Cluster.AddServer())]);
        Simulation.Run(TimeSpan.FromMilliseconds(overlapMilliseconds));
        Stop(old);

        ExpectHolder(within: 15 * Second, Nodes[servers..]);
    }

    [Test]
    public void Job_WhenANewServerJoinsWhileAllOthersStop_MovesThereWithoutAnOperator([Values(0, 5, 50, 300)] int delayMilliseconds)
    {
        Form(servers: 3);
        RunJobOn(Nodes[0]);

        Array.ForEach(Nodes, static node => node.Leave());
        Simulation.Run(TimeSpan.FromMilliseconds(delayMilliseconds));
        Start(Cluster.AddServer());

        ExpectHolder(within: 75 * Second, Nodes[3]);
    }

    [Test]
    public void Job_WhenOneOfThreeServersStopsAsAnotherCrashes_GoesOn([Values(0, 1, 2)] int crashed, [Values(0, 1_000)] int milliseconds)
    {
        Form(servers: 3);
        RunJobOn(Nodes[crashed]);

        Nodes[crashed].Crash(isMachineOff: true);
        Simulation.Run(TimeSpan.FromMilliseconds(milliseconds));
        Stop(Nodes[(crashed + 1) % 3]);

        ExpectHolder(within: 60 * Second, Nodes[(crashed + 2) % 3]);
    }

    [Test]
    public void Holder_WhileTheOnlySeedRestarts_GetsNoRival([Values(0, 20)] int downSeconds)
    {
        Create(servers: 3, leaseSeconds: 30);
        Cluster.Members.Seeds.Clear();
        Cluster.Members.Seeds.Add(Nodes[0].Address);
        Cluster.Form();
        RunJobOn(Nodes[1]);

        Stop(Nodes[0]);
        Simulation.Run(downSeconds * Second);
        Start(Nodes[0]);
        Simulation.Run(60 * Second);

        ExpectHolder(within: Second, Nodes);
        ExpectVoters(Nodes);
    }

    [Test]
    public void LostMajority_AfterAllServersAreReplaced_NeedsOnlyTheCrashedVoterForgotten()
    {
        Form(servers: 2);
        RunJobOn(Nodes[0]);
        Assert.That(StatusOf(Nodes[1]).Voters[0], Is.EqualTo("n0"));

        Nodes[0].Crash();
        Cluster.Members.Seeds.Add(Nodes[1].Address);
        Start(Cluster.AddServer(), Cluster.AddServer());
        Simulation.Run(20 * Second);
        Stop(Nodes[1]);
        Simulation.Run(60 * Second);

        ExpectRefusal(Nodes[2], "Missing: n0.");
        Assert.That(Await(CacheCluster.CacheOf(Nodes[2]).Caches.Cluster.ForgetAsync("n0")));
        ExpectHolder(within: 40 * Second, Nodes[2..]);
    }
}
