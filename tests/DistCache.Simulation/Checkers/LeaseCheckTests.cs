using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Checkers;

public sealed class LeaseCheckTests
{
    [Test]
    public void Lease_BetweenClocksThatDriftMoreThanAllowed_FailsTheRun()
    {
        var run = new SwarmRun(Conditions.Ideal with { DriftPerMillion = 8 * Conditions.DriftForReads }, new Tally());

        var failure = Assert.Catch(() =>
            run.Within(() =>
            {
                using var cluster = new CacheCluster(4, hasNearCopies: true).Form();
                cluster.StartLoad();
                cluster.Simulation.Run(TimeSpan.FromSeconds(5));
                return cluster.Reads;
            })
        );

        Assert.That(failure.Message, Does.Contain("relies on its"));
    }
}
