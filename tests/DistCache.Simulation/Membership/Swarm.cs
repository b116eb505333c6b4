namespace DistCache.Simulation.Membership;

/// <summary>
/// Injects random faults for two virtual minutes. After the faults, all nodes must reach the same view of the members. <see cref="Seeds"/>
/// says which seeds run.
/// </summary>
public sealed class Swarm
{
    private static readonly TimeSpan Duration = TimeSpan.FromMinutes(2);

    /// <summary>The time limit for the views to agree. It allows for a false suspicion, a new dial and the settle windows.</summary>
    private static readonly TimeSpan Peace = TimeSpan.FromMinutes(3);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Faults_OfEveryKindAtRandom_EndInOneView(SeedBatch batch) => Seeds.Run(batch, "membership");

    internal static string Run(int seed)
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

        // The views may differ briefly, because nodes can end a member's quarantine a second apart.
        cluster.Simulation.RunUntil(cluster.IsOne, TimeSpan.FromSeconds(2), "the one view lasts");
        return cluster.Simulation.Fingerprint;
    }
}
