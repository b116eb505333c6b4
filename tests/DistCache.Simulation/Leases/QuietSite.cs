using DistCache.Near;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Leases;

/// <summary>Makes one call at a time on a cluster, so that the right result of each read is known.</summary>
internal static class QuietSite
{
    /// <summary>Longer than any lease, so that only registrations keep near copies valid.</summary>
    public static readonly TimeSpan Gap = TimeSpan.FromMilliseconds(500);

    public static int? Get(this CacheCluster cluster, SimulatedNode node, string key) => cluster.Finish(CacheOf(node).ReadAsync(key)).Value;

    /// <summary>Returns how long the write took.</summary>
    public static TimeSpan Set(this CacheCluster cluster, SimulatedNode node, string key, int value)
    {
        var startedAt = cluster.Simulation.Elapsed;
        Assert.That(cluster.Finish(CacheOf(node).WriteAsync(key, value)), Is.True, cluster.Simulation.Describe);
        return cluster.Simulation.Elapsed - startedAt;
    }

    /// <summary>Reads twice a second, until the node answers from its own memory.</summary>
    public static void Warm(this CacheCluster cluster, SimulatedNode node, string key)
    {
        for (var reads = 0; !cluster.AnswersAtOnce(node, key); reads++)
        {
            Assert.That(reads, Is.LessThan(60), () => $"{node.Name} keeps asking for {key}. {cluster.Simulation.Describe()}");
            cluster.Simulation.Run(Gap);
        }
    }

    public static bool AnswersAtOnce(this CacheCluster cluster, SimulatedNode node, string key)
    {
        var read = CacheOf(node).ReadAsync(key);
        var isLocal = read.IsCompleted;
        return cluster.Finish(read).Value is not null && isLocal;
    }

    public static SimulatedNode[] ArbitersOf(this CacheCluster cluster, SimulatedNode node) =>
        Array.ConvertAll(Arbiters.Of(node.Identity, CacheOf(node).Engine.Context.Routing.Current), arbiter =>
            cluster.Nodes.Single(other => other.Address == arbiter.Address)
        );

    public static T Finish<T>(this CacheCluster cluster, Task<T> task)
    {
        cluster.Simulation.RunUntil(() => task.IsCompleted, TimeSpan.FromSeconds(10), "the call ends");
        return task.GetAwaiter().GetResult();
    }
}
