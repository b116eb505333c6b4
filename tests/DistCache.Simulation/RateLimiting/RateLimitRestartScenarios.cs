using System.Buffers;
using DistCache.Entries;
using DistCache.Persistence;
using DistCache.RateLimiting;
using DistCache.Simulation.Persistence;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.RateLimiting;

/// <summary>Buckets are not saved, so only running nodes keep the counts.</summary>
internal sealed class RateLimitRestartScenarios : DiskScenarios
{
    private static readonly DistCacheRateLimit Limit = new("api", 10, TimeSpan.FromDays(1));

    [Test]
    public void Restart_OfAllNodes_BringsBackNeitherBucketsNorTombstones()
    {
        using var cluster = new CacheCluster(3, disks: 3).Form();
        Assert.That(CountAcquired(cluster, Limit, 7), Is.EqualTo(20));
        Assert.That(CountAcquired(cluster, new DistCacheRateLimit("brief", 1, TimeSpan.FromSeconds(2)), 1), Is.EqualTo(20));
        cluster.Simulation.Run(UntilSynced);
        Restart(cluster, isMachineOff: true);
        WaitForLoads(cluster);

        var held = cluster.Nodes.Select(static node => CacheCluster.CacheOf(node).Engine.Context.Store.Statistics);
        Assert.That(held.Select(static store => store.Entries + store.Tombstones), Is.All.Zero);
        Assert.That(CountAcquired(cluster, Limit, 10), Is.EqualTo(20));
        cluster.CheckErrors();
    }

    [Test]
    public void Restart_OfOneNodeAfterAnother_KeepsTheCounts([Values] bool crashes)
    {
        using var cluster = new CacheCluster(3, disks: 3).Form();
        Assert.That(CountAcquired(cluster, Limit, 7), Is.EqualTo(20));
        foreach (var node in cluster.Nodes)
        {
            cluster.Simulation.Run(UntilSynced);
            (crashes ? () => node.Crash() : (Action)(() => node.Leave()))();
            cluster.Simulation.RunUntil(() => !node.IsRunning, StartLimit, "the node has ended");
            node.Start();
            WaitForLoads(cluster);
        }

        Assert.That((CountAcquired(cluster, Limit, 4), CountAcquired(cluster, Limit, 3)), Is.EqualTo((0, 20)));
        cluster.CheckErrors();
    }

    [Test]
    public void Bucket_IsNeitherJournaledNorRestored()
    {
        using var cluster = new CacheCluster(1).Form();
        var (log, store) = (new LogBuffer(), CacheCluster.CacheOf(cluster.Nodes[0]).Engine.Context.Store);
        var (key, info) = (PartitionId.Of(Limit, "ann").ToEntryKey(), new EntryInfo(new(1, 1), Expiration.None, 0, EntryFlags.None));
        log.Stored(key, info, ReadOnlySequence<byte>.Empty);
        log.Evicted(key, info.Version, leavesTombstone: true);
        log.Forgotten(key, info.Version);
        store.Restore(key, info, ReadOnlySequence<byte>.Empty);
        Assert.That((log.Bytes, log.HasWrites, store.Statistics.Entries), Is.EqualTo((0, false, 0)));
    }

    /// <summary>Asks once for each of 20 partitions, through a limiter that remembers nothing.</summary>
    private static int CountAcquired(CacheCluster cluster, DistCacheRateLimit limit, int permits)
    {
        var limiters = RateLimitSwarm.LimitersOf(CacheCluster.CacheOf(cluster.Nodes[0]));
        var leases = Enumerable.Range(0, 20).Select(user => limiters.AcquireAsync(limit, $"user{user}", permits).AsTask()).ToArray();
        cluster.Simulation.RunUntil(() => leases.All(static lease => lease.IsCompleted), StartLimit, "the calls end");
        return leases.Count(static lease => lease.Result.IsAcquired);
    }
}
