using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Moves;

/// <summary>
/// A cluster under load moves to the replicated layout, lives through one event, and moves back. No entry may be lost, and every read must
/// keep its guarantee. Unless a server crashes, no write, increment or lock may fail.
/// </summary>
public sealed class LayoutSwarm
{
    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    [Category("Slow")]
    public void Move_ToTheReplicatedLayoutAndBack_LosesNothing(SeedBatch batch) => Seeds.Run(batch, "replicated-move");

    internal static string Run(int seed)
    {
        var (shape, layout) = (new Random(seed), ReplicatedLayout.Of(seed));
        using var farm = new MovingCluster(layout.Servers, seed, sizeLimit: CacheProcess.SizeLimit, clients: shape.Next(3));
        var (cluster, simulation) = (farm.Cluster, farm.Simulation);
        var keys = farm.Write(MovingCluster.Keys("entry", 100), valueBytes: 100);
        var callers = new CountingCallers(simulation);
        cluster.StartLoad(operationsPerSecond: 4);
        simulation.RunningNodes.Take(2).ToList().ForEach(callers.Start);

        // The manual changes WriteAck first. Users who change both settings at once must lose nothing either.
        ReplicationOptions[] firstStep = shape.Next(3) == 0 ? [new() { WriteAck = WriteAck.All }] : [];
        Array.ForEach([.. firstStep, layout.Options], Deploy);
        var hasCrash = LiveThroughAnEvent();
        var failedInCrash = hasCrash ? cluster.UnacknowledgedWrites : 0;
        Array.ForEach([.. firstStep, new()], Deploy);

        callers.StopAndCheck();
        cluster.StopLoad();
        cluster.CheckErrors();
        Assert.That((farm.CountLost(keys), cluster.UnacknowledgedWrites), Is.EqualTo((0, failedInCrash)), simulation.Describe);
        cluster.CheckEverything();
        return simulation.Fingerprint;

        void Deploy(ReplicationOptions options)
        {
            cluster.Reconfigure(options);
            var olds = simulation.RunningNodes.ToArray();
            shape.Shuffle(olds);
            foreach (var some in olds.Chunk(shape.Next(1, 4)))
            {
                Add(some.Select(static old => old.IsClient));
                Remove(some);
            }

            cluster.Settle();
        }

        bool LiveThroughAnEvent()
        {
            var servers = simulation.RunningNodes.Where(static node => !node.IsClient).ToArray();
            shape.Shuffle(servers);
            switch (shape.Next(3))
            {
                case 0:
                    Add(Enumerable.Repeat(false, shape.Next(1, 3)));
                    return false;
                case 1:
                    Remove(servers[..shape.Next(1, servers.Length - 1)]);
                    return false;
                default:
                    Crash(servers[..shape.Next(1, Math.Min(servers.Length - 1, layout.ReplicaCount + 1))]);
                    return true;
            }
        }

        void Add(IEnumerable<bool> areClients)
        {
            foreach (var added in areClients.Select(farm.Start).ToArray())
            {
                farm.SecondsUntilReady(added);
                cluster.StartCaller(added, operationsPerSecond: 4);
                if (callers.Nodes.Count < 3)
                {
                    callers.Start(added);
                }
            }
        }

        void Remove(SimulatedNode[] nodes)
        {
            Array.ForEach([.. nodes.Intersect(callers.Nodes)], callers.Drain);
            Array.ForEach(nodes, static node => node.Leave());
            simulation.RunUntil(() => !nodes.Any(static node => node.IsRunning), TimeSpan.FromMinutes(1), "the nodes end");
        }

        // Atomic operations may fail in a crash, so only the reads and plain writes go on.
        void Crash(SimulatedNode[] nodes)
        {
            Assert.That(cluster.UnacknowledgedWrites, Is.Zero, simulation.Describe);
            Array.ForEach([.. callers.Nodes], callers.Drain);
            cluster.Judge.ExpectsFaults = true;
            Array.ForEach(nodes, node => node.Crash(isMachineOff: shape.Next(2) == 0));
            cluster.Settle();
            farm.Run(seconds: 2);
            cluster.Judge.ExpectsFaults = false;
        }
    }
}
