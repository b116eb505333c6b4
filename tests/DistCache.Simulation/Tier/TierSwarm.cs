using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Tier;

/// <summary>Other swarms with their own invariants, on nodes that keep only a few values in memory and the rest on a healthy disk.</summary>
[Category("Slow")]
public sealed class TierSwarm
{
    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Faults_WithValuesOnDisk_BreakNoPromise(SeedBatch batch) => Seeds.Run(batch, "tier");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Churn_WithValuesOnDisk_FailsNoCall(SeedBatch batch) => Seeds.Run(batch, "tier-churn");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void NearCopies_OfValuesOnDisk_AreNeverStale(SeedBatch batch) => Seeds.Run(batch, "tier-near");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Restarts_WithValuesOnDisk_LoseNothing(SeedBatch batch) => Seeds.Run(batch, "tier-restart");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Application_WithObjectsOnDisk_KeepsThePromises(SeedBatch batch) => Seeds.Run(batch, "tier-application");

    /// <summary>With these seeds a caller joins a flight whose read of the large object began before the object was removed.</summary>
    [Test]
    public void Object_ThatIsRemovedDuringASlowRead_IsNotGivenToLaterCallers([Values(21_002, 21_007)] int seed) =>
        SwarmCatalog.Named("tier-application").Run(seed, new Tally());

    /// <summary>In these runs, small writes pile up at a paused owner. They reach it by another route than large writes.</summary>
    [Test]
    [Category("Extended")]
    public void Pause_AfterWhichWritesArriveAtOnce_LosesNothing([Values(286, 330)] int seed) =>
        Assert.That(() => Run(seed), Throws.Nothing);

    [Test]
    [Category("Extended")]
    public void Seed_WithATier_IsTheSameRunAgain()
    {
        var first = Run(3);
        Assert.That(Run(3), Is.EqualTo(first));
    }

    internal static string Run(int seed) => CacheSwarm.Run(seed, clients: 0, hasTier: true);
}
