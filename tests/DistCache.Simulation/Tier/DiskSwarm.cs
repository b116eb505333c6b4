using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Tier;

/// <summary>Random runs that only make sense with a disk tier: faulty disks, full rings, and conditional writes of cold values.</summary>
[Category("Slow")]
public sealed class DiskSwarm
{
    private const int Keys = 30;

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void FaultyDisks_NeverGiveAWrongOrRemovedValue(SeedBatch batch) => Seeds.Run(batch, "disk-faults");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void HotValues_InFullRings_StayAtEveryOwner(SeedBatch batch) => Seeds.Run(batch, "disk-rings");

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void ConditionalWrites_OfValuesOnDisk_LoseNoUpdate(SeedBatch batch) => Seeds.Run(batch, "disk-updates");

    internal static string RunFaults(int seed)
    {
        var shape = new Random(seed);
        var options = new ReplicationOptions
        {
            ReplicaCount = shape.Next(3),
            WriteAck = WriteAck.All,
            ReadFrom = (ReadFrom)(seed % 3),
        };
        using var cluster = new CacheCluster(shape.Next(3, 5), seed, Keys, options, hasTier: true)
        {
            MayLoseValues = true,
            HasSlowChanges = true,
        };
        cluster.Form().StartLoad(operationsPerSecond: 15);
        for (var step = 0; step < 15; step++)
        {
            cluster.Simulation.Run(TimeSpan.FromSeconds(step == 7 ? 25 : 3));
            var (node, fault) = (cluster.Nodes[shape.Next(cluster.Nodes.Count)], shape.GetItems(Enum.GetValues<DiskFault>(), 1)[0]);
            cluster.Simulation.Trace.Write(cluster.Simulation.Elapsed, node.Name, $"its disk: {fault}");
            CacheOf(node).TierDisk!.Fault = fault;
            if (step % 6 == 5)
            {
                cluster.Members.Add().Start();
            }

            cluster.CheckBudgets();
        }

        cluster.Nodes.ToList().ForEach(static node => CacheOf(node).TierDisk!.Fault = DiskFault.None);
        cluster.Settle();
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        cluster.StopLoad();
        cluster.CheckErrors();
        cluster.CheckDiskHits();
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, cluster.Simulation.Describe);
        return cluster.Simulation.Fingerprint;
    }

    internal static string RunFullRings(int seed)
    {
        using var cluster = new CacheCluster(3, seed, hasTier: true).Form();
        var cache = CacheOf(cluster.Nodes[0]);
        for (var i = 0; i < 3 * SimulatedTierDisk.SizeLimit / CacheProcess.TierValueBytes; i++)
        {
            var hot = $"k{i / 2 % Keys}";
            cluster.Simulation.Observe(cache.WriteAsync($"k{i}", i));
            cluster.Simulation.Observe(
                i % 2 == 0 ? Task.CompletedTask
                : seed % 3 == 0 ? cache.Caches.Distributed.RefreshAsync(hot)
                : cache.ReadAsync(hot)
            );
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(20));
        }

        Assert.That(HeldByOwners(Keys), Is.All.Null, "The rings have dropped the first cold value.");
        for (var i = 0; i < Keys; i++)
        {
            Assert.That(HeldByOwners(i), Is.All.EqualTo(i), cluster.Simulation.Describe);
        }

        cluster.CheckErrors();

        int?[] HeldByOwners(int i) => [.. cluster.OwnersOf($"k{i}", cluster.Nodes[0]).Select(owner => CacheOf(owner).Held($"k{i}")?.Value)];
        return cluster.Simulation.Fingerprint;
    }

    /// <summary>Two callers at a time add one to the same value, while a node joins and another one crashes.</summary>
    internal static string RunUpdates(int seed)
    {
        using var cluster = new CacheCluster(3, seed, hasTier: true).Form();
        var (simulation, acknowledged) = (cluster.Simulation, new HashSet<(string Key, int Count)>());
        for (var step = 0; step < 400; step++)
        {
            var key = $"k{simulation.Random.Next(Keys)}";
            simulation.Observe(Task.WhenAll(cluster.Nodes.Take(2).Select(node => AddOneAsync(CacheOf(node).Caches.Items, key))));
            if (step == 100)
            {
                cluster.Members.Add().Start();
            }
            else if (step == 300)
            {
                cluster.Nodes[2].Crash();
            }

            simulation.Run(TimeSpan.FromMilliseconds(60) * simulation.Random.NextDouble());
        }

        cluster.CheckErrors();
        cluster.CheckDiskHits();
        Assert.That(acknowledged, Has.Count.GreaterThan(350));

        async Task AddOneAsync(IDistCache cache, string key)
        {
            try
            {
                var item = await cache.GetAsync(key);
                var count = 1 + (item is { } held ? BitConverter.ToInt32(held.Value.Span) : 0);
                var value = new byte[CacheProcess.TierValueBytes];
                BitConverter.TryWriteBytes(value, count);
                if (await cache.TrySetAsync(key, value, item?.Version ?? default) is not null && !acknowledged.Add((key, count)))
                {
                    simulation.Trace.Errors.Add($"Two callers have set {key} to {count}.");
                }
            }
            catch (DistCacheUnavailableException) when (!cluster.Nodes[2].IsRunning)
            {
                // The crash leaves the outcome unknown.
            }
        }

        return cluster.Simulation.Fingerprint;
    }
}
