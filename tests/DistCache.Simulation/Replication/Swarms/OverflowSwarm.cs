namespace DistCache.Simulation.Replication;

/// <summary>
/// Full caches with overflowing hints and tombstones, while some nodes are paused or cut off. No replaced value returns, and no session
/// is lost. <see cref="Seeds"/> says which seeds run.
/// </summary>
public sealed class OverflowSwarm
{
    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void AbsentOwners_OfAnOverflowingCache_BringNoOldValueBack(SeedBatch batch) => Seeds.Run(batch, "overflow");

    internal static string Run(int seed)
    {
        var random = new Random(seed);
        var nodes = random.Next(2, 6);
        var options = new ReplicationOptions
        {
            ReplicaCount = random.Next(4) == 0 ? 2 : 1,
            ReadFrom = random.Next(4) == 0 ? ReadFrom.Majority : ReadFrom.Primary,
        };
        using var run = new OverflowingCluster(nodes, seed, options, random.Next(4) == 0 ? Eviction.Lfu : Eviction.Lru);
        run.Start();
        run.Run(random.Next(2) * 45);

        var absent = run.Cluster.Nodes.TakeLast(nodes > 3 ? random.Next(1, 3) : 1).ToList();
        var isCut = random.Next(3) == 0;
        if (isCut)
        {
            run.Cluster.Members.Cut(absent, run.Cluster.Nodes.Except(absent));
        }
        else
        {
            absent.ForEach(static node => node.Pause());
        }

        if (random.Next(4) == 0)
        {
            run.FillHintsFor(absent[0]);
        }

        run.Run(Gap());
        run.Replace();
        run.Run(Gap());
        run.Flood(onlyRemoves: random.Next(4) == 0);
        run.Run(1 + Gap());
        if (isCut)
        {
            // Until the sides have met, each returns its own values.
            run.Cluster.Members.Network.Heal();
            run.Cluster.Members.Converge(TimeSpan.FromMinutes(2));
            run.Run(1);
        }
        else
        {
            absent.ForEach(static node => node.Resume());
        }

        if (random.Next(4) == 0)
        {
            run.Flood();
        }

        run.CheckNothingGoesBack();
        return run.Cluster.Simulation.Fingerprint;

        double Gap() => random.Next(2) * 8 * random.NextDouble();
    }
}
