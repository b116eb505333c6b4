using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Simulation.Replication;

/// <summary>
/// Caches are full and keep evicting, while callers use a hot set that fits. Every owner keeps the hot set, so it survives the stop or the
/// crash of one node. <see cref="Seeds"/> says which seeds run.
/// </summary>
public sealed class FullCacheSwarm
{
    private const int ColdBytes = 20_000;

    /// <summary>Before the other hot entries, a few are read so often that they would fill any sample of the first reads.</summary>
    private const int HottestReads = 300;

    private const int HottestKeys = 6;

    /// <summary>Each hot entry is used so many times while cold entries of the size of one node's budget are written to each node.</summary>
    private const int UsesPerTurnover = 6;

    private static readonly DistributedCacheEntryOptions Sliding = new() { SlidingExpiration = TimeSpan.FromMinutes(20) };
    private static readonly DistributedCacheEntryOptions[] Lives =
    [
        Sliding,
        Sliding,
        new() { AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(1) },
        new(),
    ];

    /// <summary>How callers use the hot entries.</summary>
    public enum Use
    {
        /// <summary>Each read goes to the primary.</summary>
        Read,

        /// <summary>The value is not read.</summary>
        Refresh,

        /// <summary>Reads are answered by near copies, and by what callers have made of the entries.</summary>
        ReadCopies,
    }

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void HotEntries_InAFullCache_SurviveTheEndOfOneOwner(SeedBatch batch) => Seeds.Run(batch, "full-cache");

    [Test]
    [Category("Slow")]
    public void HotEntries_HoweverTheyAreUsed_SurviveACrash([Values] Use use) =>
        Run(seed: 1, new Shape(Nodes: 3, HotKeys: 200, use, Pause: TimeSpan.FromMilliseconds(500), Stops: false));

    [Test]
    [Category("Slow")]
    public void HotEntries_InTheirThousands_SurviveAStop() =>
        Run(seed: 1, new Shape(Nodes: 3, HotKeys: 5_000, Use.Read, Pause: TimeSpan.FromMilliseconds(500), Stops: true));

    /// <summary>As during a bulk load: the whole memory is replaced in less time than uses usually wait for their report.</summary>
    [Test]
    public void HotEntries_WhileMemoryIsReplacedAtOnce_SurviveACrash() =>
        Run(seed: 1, new Shape(Nodes: 3, HotKeys: 200, Use.Read, Pause: TimeSpan.Zero, Stops: false));

    internal static string RunSeed(int seed)
    {
        var random = new Random(seed);
        var pause = TimeSpan.FromMilliseconds(random.Next(4) * 200);
        return Run(seed, new Shape(random.Next(3, 6), HotKeys: random.Next(50, 1_500), (Use)(seed % 3), pause, Stops: random.Next(2) == 0));
    }

    private static string Run(int seed, Shape shape)
    {
        using var cluster = new CacheCluster(shape.Nodes, seed, hasNearCopies: shape.Use == Use.ReadCopies).Form();
        var load = new Load(cluster, shape);
        load.WriteHotEntries();
        for (var step = 0; step < 2.5 * UsesPerTurnover; step++)
        {
            load.WriteColdEntries();
            load.UseHotEntries();
            cluster.Simulation.Run(shape.Pause);
        }

        Assert.That(cluster.Nodes.Select(static node => CacheCluster.CacheOf(node).Store.Statistics.EvictedForSize), Is.All.Positive);
        var evicted = load.Keys.Where(key => cluster.OwnersOf(key, cluster.Nodes[0]).Any(owner => !Holds(owner, key)));
        Assert.That(evicted.Count(), Is.Zero, () => $"An owner has evicted hot entries. {shape} {cluster.Simulation.Describe()}");

        var ended = cluster.Nodes[1 + (seed % (shape.Nodes - 1))];
        if (shape.Stops)
        {
            ended.Leave();
        }
        else
        {
            ended.Crash();
        }

        cluster.Simulation.RunUntil(() => !ended.IsRunning, TimeSpan.FromSeconds(30), "the node ends");
        cluster.Settle();
        Assert.That(load.CountMissing(), Is.Zero, () => $"Hot entries are gone. {shape} {cluster.Simulation.Describe()}");
        cluster.CheckErrors();
        return cluster.Simulation.Fingerprint;
    }

    private static bool Holds(SimulatedNode node, string key) => CacheCluster.CacheOf(node).Held(key) is { Value: not null };

    /// <param name="Nodes">The size of the cluster.</param>
    /// <param name="HotKeys">The number of entries in use.</param>
    /// <param name="Use">How they are used.</param>
    /// <param name="Pause">The time after each step of writes and uses.</param>
    /// <param name="Stops">The node stops gracefully; otherwise it crashes.</param>
    private sealed record Shape(int Nodes, int HotKeys, Use Use, TimeSpan Pause, bool Stops);

    /// <summary>The callers. They run on the first node, which is primary of some keys, replica of others, and no owner of the rest.</summary>
    private sealed class Load(CacheCluster cluster, Shape shape)
    {
        private readonly CacheProcess _cache = CacheCluster.CacheOf(cluster.Nodes[0]);
        private int _coldKeys;

        public string[] Keys { get; } = [.. Enumerable.Range(0, shape.HotKeys).Select(static number => $"hot{number}")];

        public void WriteHotEntries() =>
            Await(Keys.Select((key, number) => _cache.WriteAsync(key, number, Lives[number % Lives.Length], valueBytes: 200)));

        public void WriteColdEntries()
        {
            var count = CacheProcess.SizeLimit * shape.Nodes / (cluster.Options.ReplicaCount + 1) / ColdBytes / UsesPerTurnover;
            foreach (var some in Enumerable.Range(0, (int)count).Chunk(16))
            {
                Await(some.Select(_ => _cache.WriteAsync($"cold{_coldKeys++}", 0, valueBytes: ColdBytes)));
            }
        }

        public void UseHotEntries()
        {
            // These reads also obtain the leases under which near copies answer.
            for (var i = 0; i < 3; i++)
            {
                Await(Enumerable.Range(0, HottestReads).Select(number => UseAsync(Keys[number % HottestKeys])));
            }

            Await(Keys.Select(UseAsync));
        }

        public int CountMissing()
        {
            var reads = Keys.Select(_cache.ReadAsync).ToArray();
            Await(reads);
            return reads.Count(static read => read.Result.Value is null);
        }

        private Task UseAsync(string key) =>
            shape.Use switch
            {
                Use.Read => _cache.UseAsync(key),
                Use.Refresh => _cache.Caches.Distributed.RefreshAsync(key),
                _ => _cache.ReadAsync(key),
            };

        private void Await(IEnumerable<Task> operations)
        {
            var all = Task.WhenAll(operations);
            cluster.Simulation.RunUntil(() => all.IsCompleted, TimeSpan.FromSeconds(10), "the operations end");
            all.GetAwaiter().GetResult();
        }
    }
}
