using DistCache.Simulation.Membership;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Sources;

/// <summary>
/// Callers on all nodes write through or behind to one database that is away at times, under random faults but cuts. DISTCACHE_SEEDS says how many seeds (12 unless set);
/// the rest is as in <see cref="CacheSwarm"/>.
/// </summary>
public sealed class SourceSwarm
{
    private const int Batches = 4;
    private const int Callers = 4;

    private static readonly TimeSpan War = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan LongestGap = TimeSpan.FromSeconds(3);

    [Test]
    public void Writes_UnderFaultsOfEveryKindButCuts_ReachTheDatabaseInOrder([Range(0, Batches - 1)] int batch) =>
        Swarm.RunSeeds(batch, Batches, Run, seedsUnlessSet: 12);

    /// <summary>In these seeds a pause makes a save outlive its lock, which few of the first seeds do.</summary>
    [Test]
    public void Save_ThatOutlivesItsLock_IsFinished([Values(67, 169, 221)] int seed) => Run(seed);

    private static void Run(int seed)
    {
        var shape = new Random(seed);
        using var cluster = new SourceCluster(shape.Next(2, 5), seed, shape.Next(3) == 0 ? SourceWrite.Through : SourceWrite.Behind).Form();
        cluster.StartCallers(Callers);
        var faults = new CacheFaults(cluster.Caches, withCuts: false, withLateRequests: true);
        for (var end = cluster.Simulation.Elapsed + War; cluster.Simulation.Elapsed < end; )
        {
            cluster.Database.IsAway = shape.Next(4) == 0;
            faults.InjectOne();
            cluster.Simulation.Run(LongestGap * cluster.Simulation.Random.NextDouble());
        }

        cluster.Database.IsAway = false;
        faults.EndAll();
        cluster.Caches.Settle();
        cluster.StopCallers();
        cluster.Check();
        Assert.That(cluster.Judged, Is.Positive, cluster.Simulation.Describe);
    }
}
