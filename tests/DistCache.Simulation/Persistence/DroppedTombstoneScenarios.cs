using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Persistence;

/// <summary>While a node is away with its files, a full node overwrites its keys, evicts them and drops their tombstones.</summary>
[Category("Slow")]
internal sealed class DroppedTombstoneScenarios : DiskScenarios
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 50).Select(static i => $"key{i}")];

    [Test]
    public void Node_ThatRestartsFromItsFiles_BringsNoOldValueBack([Values] bool hasSaved, [Values] bool otherRestarts)
    {
        using var cluster = new CacheCluster(2, sizeLimit: 1 << 20, disks: 2).Form();
        var (away, full) = (cluster.Nodes[0], cluster.Nodes[1]);
        Write(cluster, full, Keys, value: 1);
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        if (hasSaved)
        {
            Assert.That(Save(cluster), Is.Null);
            away.Leave();
        }
        else
        {
            away.Crash();
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        Write(cluster, full, Keys[..25], value: 2);
        Write(cluster, full, Keys[25..], value: null);
        Write(cluster, full, Enumerable.Range(0, 10_000).Select(static i => $"other{i}"), value: 3);
        Assert.That(Keys.Select(CacheCluster.CacheOf(full).Held), Is.All.Null, "The tombstones are dropped.");
        if (otherRestarts)
        {
            var saved = CacheCluster.CacheOf(full).Log!.SaveAsync();
            cluster.Simulation.RunUntil(() => saved.IsCompleted, StartLimit, "a snapshot has replaced the log");
            StopOneByOne(cluster, secondsApart: 1);
            full.Start();
        }

        away.Start();
        WaitForLoads(cluster);

        var held = cluster.Nodes.SelectMany(static node => Keys.Select(CacheCluster.CacheOf(node).Held));
        Assert.That(held.Count(static entry => entry?.Value == 1), Is.Zero);
        cluster.CheckErrors();
    }

    [Test]
    [ShortRun(OneCaseIn = 4)]
    public void FullNodes_ThatEndTogetherWhileTheyDropTombstones_LoadAllTheirFiles([Values] bool haveCrashed, [Values(0, 10)] int apart)
    {
        using var cluster = new CacheCluster(3, sizeLimit: 1 << 20, disks: 3).Form();
        Write(cluster, cluster.Nodes[0], Enumerable.Range(0, 15_000).Select(static i => $"key{i}"), value: 1);
        Assert.That(CacheCluster.CacheOf(cluster.Nodes[0]).Store.Statistics.TombstonesDropped, Is.Positive);
        (haveCrashed ? () => CrashAll(cluster) : (Action)(() => StopOneByOne(cluster, secondsApart: 0)))();

        foreach (var node in cluster.Nodes)
        {
            node.Start();
            cluster.Simulation.Run(TimeSpan.FromSeconds(apart));
        }

        WaitForLoads(cluster);
        Assert.That(cluster.Nodes.SelectMany(static node => node.Disk.SetAside), Is.Empty);
    }

    private static void Write(CacheCluster cluster, SimulatedNode node, IEnumerable<string> keys, int? value)
    {
        foreach (var key in keys)
        {
            var write = CacheCluster.CacheOf(node).WriteAsync(key, value, valueBytes: 200);
            cluster.Simulation.RunUntil(() => write.IsCompleted, StartLimit, "the write ends");
        }
    }
}
