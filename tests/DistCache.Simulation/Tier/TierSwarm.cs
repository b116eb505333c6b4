using DistCache.Simulation.Application;
using DistCache.Simulation.Persistence;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Tier;

/// <summary>Other swarms with their own invariants, on nodes that keep only a few values in memory and the rest on a healthy disk.</summary>
[Category("Slow")]
public sealed class TierSwarm
{
    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Faults_WithValuesOnDisk_BreakNoPromise(int batch) => Seeds.Run(batch, Run, unlessSet: 6);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Churn_WithValuesOnDisk_FailsNoCall(int batch) =>
        Seeds.Run(batch, static seed => ChurnSwarm.Run(seed, hasTier: true), unlessSet: 6);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void NearCopies_OfValuesOnDisk_AreNeverStale(int batch) =>
        Seeds.Run(batch, static seed => NearSwarm.Run(seed, clients: 0, hasTier: true), unlessSet: 4);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Restarts_WithValuesOnDisk_LoseNothing(int batch) =>
        Seeds.Run(batch, static seed => RestartSwarm.Run(seed, hasTier: true), unlessSet: 6);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Application_WithObjectsOnDisk_KeepsThePromises(int batch) =>
        Seeds.Run(batch, static seed => ApplicationSwarm.Run(seed, clients: 0, hasTier: true), unlessSet: 3);

    /// <summary>In these runs, small writes pile up at a paused owner. They reach it by another route than large writes.</summary>
    [Test]
    public void Pause_AfterWhichWritesArriveAtOnce_LosesNothing([Values(286, 330)] int seed) =>
        Assert.That(() => Run(seed), Throws.Nothing);

    [Test]
    public void Seed_WithATier_IsTheSameRunAgain()
    {
        var first = Run(3);
        Assert.That(Run(3), Is.EqualTo(first));
    }

    internal static string Run(int seed) => CacheSwarm.Run(seed, clients: 0, hasTier: true);
}
