using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Application;

/// <summary>
/// An application on every node uses <c>HybridCache</c> and <see cref="IDistCache"/>, and cancels calls at random. Times of random faults
/// alternate with calm times, in which every promise is checked. <see cref="Seeds"/> says which seeds run.
/// </summary>
public sealed class ApplicationSwarm
{
    private static readonly TimeSpan War = TimeSpan.FromSeconds(12);
    private static readonly TimeSpan MaximumGap = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan Calm = TimeSpan.FromSeconds(3);

    /// <summary>The wait before the checks resume, in which briefly unreachable owners receive the writes that they missed.</summary>
    private static readonly TimeSpan Recovery = TimeSpan.FromSeconds(2);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    [Category("Slow")]
    public void Calls_ThatAreCancelledAtRandom_KeepThePromisesAndLeaveNothingBehind(SeedBatch batch) => Seeds.Run(batch, "application");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Calls_WithClients_KeepThePromisesAndLeaveNothingBehind(SeedBatch batch) => Seeds.Run(batch, "application-clients");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    [Category("Slow")]
    public void Calls_WithBatchesAndLateTags_KeepThePromisesAndLeaveNothingBehind(SeedBatch batch) =>
        Seeds.Run(batch, "application-batches");

    /// <summary>Runs one seed, and returns the run's fingerprint.</summary>
    internal static string Run(int seed) => Run(seed, clients: 0);

    internal static string Run(int seed, int clients, bool hasTier = false, bool usesExtensions = false)
    {
        var shape = new Random(seed);
        var options = new ReplicationOptions { ReplicaCount = shape.Next(1, 3), WriteAck = (WriteAck)shape.Next(3) };
        using var cluster = new CacheCluster(
            shape.Next(hasTier ? 3 : 1, 6),
            seed,
            options: options,
            hasObjects: true,
            clients: clients,
            hasTier: hasTier
        ).Form();
        var faults = new CacheFaults(cluster, withCuts: shape.Next(2) == 0, withLateRequests: true);
        var simulation = cluster.Simulation;
        RunCalm(cluster, "before", usesExtensions);

        var disturbed = new Workload(cluster, "during", isCalm: false, usesExtensions);
        for (var end = simulation.Elapsed + War; simulation.Elapsed < end; )
        {
            faults.InjectOne();
            simulation.Run(MaximumGap * simulation.Random.NextDouble());
        }

        faults.EndAll();
        cluster.Settle();
        disturbed.Stop();
        simulation.Run(Recovery);
        disturbed.Check();

        RunCalm(cluster, "after", usesExtensions);
        cluster.CheckDiskHits();
        return cluster.Simulation.Fingerprint;
    }

    private static void RunCalm(CacheCluster cluster, string name, bool usesExtensions)
    {
        var workload = new Workload(cluster, name, isCalm: true, usesExtensions);
        cluster.Simulation.Run(Calm);
        workload.Stop();
        workload.Check();
    }
}
