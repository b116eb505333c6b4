namespace DistCache.Simulation.Membership;

/// <summary>
/// Random faults for two virtual minutes, then peace: whatever happened, one view must be the end of it. <see cref="Seeds"/> says which seeds run.
/// </summary>
public sealed class Swarm
{
    private static readonly TimeSpan Duration = TimeSpan.FromMinutes(2);

    /// <summary>The long peace that the worst may need: a wrong suspicion in a sick cluster, a redial, the settle windows.</summary>
    private static readonly TimeSpan Peace = TimeSpan.FromMinutes(3);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Faults_OfEveryKindAtRandom_EndInOneView(int batch) => Seeds.Run(batch, Run, unlessSet: 100);

    private static void Run(int seed)
    {
        var shape = new Random(seed);
        using var cluster = new Cluster(shape.Next(1, 8), (ClusterProfile)shape.Next(2), seed, seeds: shape.Next(1, 4));
        foreach (var node in cluster.Nodes)
        {
            node.Start();
        }

        var faults = new RandomFaults(cluster);
        while (cluster.Simulation.Elapsed < Duration)
        {
            faults.InjectOne();
            cluster.Simulation.Run(TimeSpan.FromSeconds(8) * cluster.Simulation.Random.NextDouble());
        }

        faults.EndAll();
        cluster.Converge(Peace);
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));

        // The end of a quarantine may be seen a second apart, nothing else may differ.
        cluster.Simulation.RunUntil(cluster.IsOne, TimeSpan.FromSeconds(2), "the one view lasts");
    }
}
