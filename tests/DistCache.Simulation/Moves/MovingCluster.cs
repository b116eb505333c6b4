using DistCache.Protocol;
using DistCache.Simulation.Replication;
using Microsoft.Extensions.Caching.Distributed;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Moves;

/// <summary>A cluster on a platform that stops an old server when a new one is ready. Slow links stand in for gigabytes.</summary>
internal sealed class MovingCluster : IDisposable
{
    public const int ValueBytes = 4_000;
    public const int SlowBytesPerSecond = 200_000;

    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(5);

    public MovingCluster(
        int nodes,
        int seed = 1,
        ReplicationOptions? options = null,
        long sizeLimit = 32 << 20,
        Eviction eviction = Eviction.Lru,
        int clients = 0
    )
    {
        Cluster = new CacheCluster(nodes, seed, keys: 12, options, sizeLimit, clients: clients, eviction: eviction).Form();
        Cluster.ReadinessWait = TimeSpan.FromMinutes(4);
        Run(seconds: 4);
        Simulation.Network.Sent = (_, message) =>
            MovedValueBytes += message switch
            {
                StampedReply { Reply: TransferReply batch } => batch.Entries.Sum(static entry => entry.Value.Length),
                StampedRequest { Request: ReplicateRequest { IsBackground: true } copy } => copy.Entry.Value.Length,
                _ => 0,
            };
    }

    public CacheCluster Cluster { get; }

    public Simulation Simulation => Cluster.Simulation;

    /// <summary>The values that imports, hand-offs and repairs have sent.</summary>
    public long MovedValueBytes { get; private set; }

    public SimulatedNode this[int number] => Cluster.Nodes[number];

    /// <summary>The process of the youngest running node.</summary>
    public CacheProcess Caller => CacheOf(Simulation.RunningNodes.Last());

    public static string[] Keys(string prefix, int count) => [.. Enumerable.Range(0, count).Select(number => $"{prefix}{number}")];

    public string[] Write(string[] keys, int? value = 1, int valueBytes = ValueBytes, DistributedCacheEntryOptions? options = null)
    {
        foreach (var some in keys.Chunk(50))
        {
            Assert.That(Await(some.Select(key => Caller.WriteAsync(key, value, options, valueBytes))), Is.All.True, Simulation.Describe);
        }

        return keys;
    }

    public void SlowDown(long bytesPerSecond = SlowBytesPerSecond) => Simulation.Network.BytesPerSecond = bytesPerSecond;

    public SimulatedNode Start(bool isClient = false)
    {
        var node = Cluster.AddServer();
        node.IsClient = isClient;
        if (!isClient)
        {
            Cluster.Members.Seeds.Add(node.Address);
        }

        node.Start();
        return node;
    }

    public double SecondsUntilReady(SimulatedNode node) =>
        Simulation.RunUntil(() => CacheOf(node).IsReady, Limit, $"{node.Name} is ready").TotalSeconds;

    /// <summary>Begins a graceful stop, and kills the node after the grace period.</summary>
    public void Stop(SimulatedNode node, double graceSeconds)
    {
        node.Leave();
        Simulation.Schedule(TimeSpan.FromSeconds(graceSeconds), node.Life, () => node.Crash());
    }

    /// <summary>Replaces all nodes, one after another. The stops overlap with the next starts.</summary>
    public void Roll(double graceSeconds, Action<SimulatedNode>? ready = null)
    {
        SimulatedNode[] olds = [.. Simulation.RunningNodes];
        foreach (var old in olds)
        {
            var added = Start();
            SecondsUntilReady(added);
            ready?.Invoke(added);
            Stop(old, graceSeconds);
        }

        AwaitEnd(olds);
    }

    public void AwaitEnd(params SimulatedNode[] nodes)
    {
        Simulation.RunUntil(() => !nodes.Any(static node => node.IsRunning), Limit, "the nodes end");
        Cluster.Settle();
    }

    public int CountLost(string[] keys) =>
        keys.Count(key => !Simulation.RunningNodes.Any(node => CacheOf(node).Held(key)?.Value is not null));

    public bool HasLogged(params int[] events) => Simulation.Trace.Events.Keys.Any(logged => events.Contains(logged.EventId));

    public void Run(double seconds) => Simulation.Run(TimeSpan.FromSeconds(seconds));

    public T[] Await<T>(IEnumerable<Task<T>> calls)
    {
        var all = Task.WhenAll(calls);
        Simulation.RunUntil(() => all.IsCompleted, Limit, "the calls end");
        return all.Result;
    }

    public void Dispose() => Cluster.Dispose();
}
