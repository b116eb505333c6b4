namespace DistCache.Simulation.Moves;

/// <summary>
/// A platform replaces all servers under load, and waits only for readiness. The links are so slow that a handoff often outlasts its
/// grace period. No entry may be lost, no write may fail, and every read must keep its guarantee.
/// </summary>
public sealed class RollingUpdateSwarm
{
    private const int BytesPerNode = 1_500_000;

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void RollingUpdate_OnSlowLinks_LosesNothing(SeedBatch batch) => Seeds.Run(batch, "rolling-update");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void RollingUpdate_WithStalls_FailsNoAtomicOperation(SeedBatch batch) => Seeds.Run(batch, "rolling-stalls");

    [TestCase(94070, Description = "A suspected primary resumes, and leaves at once.")]
    [TestCase(94244, Description = "A late request shares its batch with an abandoned attempt.")]
    [Category("Slow")]
    public void RollingUpdate_WithARareRace_FailsNoAtomicOperation(int seed) => SwarmCatalog.Named("rolling-stalls").Run(seed, new Tally());

    /// <summary>Shows that the links of this swarm are slow enough to matter.</summary>
    [Test]
    [Category("Slow")]
    public void RollingUpdate_WithoutTheWait_LosesEntries()
    {
        using var farm = new MovingCluster(3);
        var keys = farm.Write(MovingCluster.Keys("entry", 3 * BytesPerNode / MovingCluster.ValueBytes));
        farm.SlowDown();
        farm.Cluster.ReadinessWait = TimeSpan.Zero;
        farm.Roll(graceSeconds: 2, ready: _ => farm.Run(seconds: 1));
        Assert.That(farm.CountLost(keys), Is.Positive);
    }

    internal static string Run(int seed)
    {
        var shape = new Random(seed);
        var (nodes, valueBytes) = (shape.Next(2, 6), 1_000 << shape.Next(6));
        using var farm = new MovingCluster(nodes, seed, new ReplicationOptions { ReplicaCount = shape.Next(4) == 0 ? 2 : 1 });
        var cluster = farm.Cluster;
        var keys = farm.Write(MovingCluster.Keys("entry", nodes * BytesPerNode / valueBytes), valueBytes: valueBytes);
        farm.SlowDown(MovingCluster.SlowBytesPerSecond * shape.Next(1, 3));
        cluster.Members.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(shape.Next(1, 10)) };
        cluster.StartLoad(operationsPerSecond: 20);

        farm.Roll(graceSeconds: shape.Next(1, 4), ready: added =>
        {
            cluster.StartCaller(added, operationsPerSecond: 20);
            farm.Run(shape.Next(2) * shape.NextDouble());
        });

        cluster.StopLoad();
        cluster.CheckErrors();
        Assert.That((farm.CountLost(keys), cluster.UnacknowledgedWrites), Is.EqualTo((0, 0)), farm.Simulation.Describe);
        Assert.That(farm.HasLogged(108, 144, 145), Is.False, farm.Simulation.Describe);
        cluster.CheckEverything();
        return farm.Simulation.Fingerprint;
    }

    /// <summary>Any server may stall for up to 1.5 s, as a cold process does. Each stop gets the time for its handoff.</summary>
    internal static string RunWithStalls(int seed)
    {
        var shape = new Random(seed);
        var options = new ReplicationOptions { ReplicaCount = shape.Next(4) == 0 ? 2 : 1, MajorityLocks = true };
        using var farm = new MovingCluster(shape.Next(2, 5), seed, options);
        var (simulation, stopsFirst) = (farm.Simulation, shape.Next(3) == 0);
        var keys = farm.Write(MovingCluster.Keys("entry", 100));
        var callers = new CountingCallers(simulation);
        List<SimulatedNode> olds = [.. simulation.RunningNodes];
        olds.ForEach(callers.Start);
        var isRolling = true;
        StallSoon();

        foreach (var old in olds)
        {
            Action[] steps = [Add, () => Remove(old)];
            Array.ForEach(stopsFirst ? [steps[1], steps[0]] : steps, static step => step());
        }

        isRolling = false;
        callers.StopAndCheck();
        farm.Cluster.Settle();
        farm.Cluster.CheckErrors();
        Assert.That(farm.CountLost(keys), Is.Zero, simulation.Describe);
        return simulation.Fingerprint;

        void Add()
        {
            var added = farm.Start();
            farm.SecondsUntilReady(added);
            callers.Start(added);
            farm.Run(2 * shape.NextDouble());
        }

        void Remove(SimulatedNode old)
        {
            callers.Drain(old);
            old.Leave();
            simulation.RunUntil(() => !old.IsRunning, TimeSpan.FromSeconds(30), $"{old.Name} ends");
        }

        void StallSoon() => simulation.Schedule(TimeSpan.FromSeconds(1 + (2 * shape.NextDouble())), null, Stall);

        void Stall()
        {
            if (!isRolling)
            {
                return;
            }

            var node = shape.GetItems(simulation.RunningNodes.ToArray(), 1)[0];
            node.Pause();
            simulation.Schedule(TimeSpan.FromSeconds(1.5 * shape.NextDouble()), null, () =>
            {
                node.Resume();
                StallSoon();
            });
        }
    }
}
