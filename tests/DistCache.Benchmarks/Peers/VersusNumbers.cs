using System.Globalization;
using System.Runtime.CompilerServices;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Benchmarks.Peers;

/// <summary>
/// The same interface over both: <see cref="IDistributedCache"/> of one of three nodes, for keys that the other two own, and of
/// <c>AddStackExchangeRedisCache</c> with a redis-server on this machine. Values of 1 KiB, one replica, in alternating rounds. With <c>nodes=2</c>
/// one other node owns the keys and there is no replica: two processes on each side.
/// </summary>
internal static class VersusNumbers
{
    private const int Keys = 10_000;

    private static readonly byte[] Value = new byte[1_024];
    private static readonly DistributedCacheEntryOptions Options = new();

    public static async Task RunAsync(Arguments arguments)
    {
        var rounds = arguments.Number("rounds", 7);
        var time = TimeSpan.FromMilliseconds(arguments.Number("milliseconds", 1_000));
        var callerCounts = arguments
            .Text("callers", "1,32,256")
            .Split(',')
            .Select(static count => int.Parse(count, CultureInfo.InvariantCulture))
            .ToArray();
        var only = arguments.Text("only", "sets,gets").Split(',');
        using var redis = RedisSide.Start();
        await using var services = redis.CreateClient();
        var theirs = services.GetRequiredService<IDistributedCache>();

        var nodes = arguments.Number("nodes", 3);
        if (nodes is not (2 or 3))
        {
            throw new ArgumentException($"nodes={nodes}, where 2 or 3 is expected.");
        }

        var ports = FreePorts.Take(nodes);
        using var second = BenchmarkNode.StartProcess(1, ports, replicas: nodes - 2, WriteAck.Majority);
        using var third = nodes == 3 ? BenchmarkNode.StartProcess(2, ports, replicas: 1, WriteAck.Majority) : null;
        using var node = await BenchmarkNode.StartAsync(0, ports, replicas: nodes - 2, WriteAck.Majority);
        await node.WaitForOwnersAsync(nodes);
        var ours = (IDistributedCache)node.Cache;
        var keys = Enumerable
            .Range(0, int.MaxValue)
            .Select(static i => string.Create(CultureInfo.InvariantCulture, $"key:{i:D12}"))
            .Where(key => !node.Cluster.View.OwnersOf(key).Contains("node-0"))
            .Take(Keys)
            .ToArray();
        foreach (var key in keys)
        {
            await theirs.SetAsync(key, Value, Options);
            await ours.SetAsync(key, Value, Options);
        }

        Dictionary<(string Operation, int Callers), List<double>> ratios = [];
        for (var round = 0; round <= rounds; round++)
        {
            foreach (var callers in callerCounts)
            {
                foreach (var (name, operation) in Operations(keys).Where(operation => only.Contains(operation.Name)))
                {
                    var redisResult = await Callers.RunAsync(callers, time, (caller, i) => operation(theirs, caller, i));
                    var result = await Callers.RunAsync(callers, time, (caller, i) => operation(ours, caller, i));

                    // The first round warms both up.
                    if (round > 0)
                    {
                        (ratios.TryGetValue((name, callers), out var list) ? list : ratios[(name, callers)] = []).Add(
                            result.PerSecond / redisResult.PerSecond
                        );
                        Console.WriteLine(
                            $"round {round}, {callers, 3} callers   {result.PerSecond, 9:N0} {name}/s   p50 {result.P50, 7:N1} µs   p99 {result.P99, 8:N1} µs   Redis {redisResult.PerSecond, 9:N0} {name}/s   p50 {redisResult.P50, 7:N1} µs   p99 {redisResult.P99, 8:N1} µs"
                        );
                    }
                }
            }
        }

        foreach (var ((operation, callers), list) in ratios)
        {
            Console.WriteLine($"{operation}, {callers, 3} callers: {Measure.Spread(list)} × Redis");
        }
    }

    private static (string Name, Func<IDistributedCache, int, int, ValueTask<bool>> Operation)[] Operations(string[] keys)
    {
        return
        [
            ("sets", (cache, caller, i) => SetAsync(cache, KeyOf(caller, i))),
            ("gets", (cache, caller, i) => GetAsync(cache, KeyOf(caller, i))),
        ];

        string KeyOf(int caller, int i) => keys[((caller * 7_919) + i) % keys.Length];

        [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
        static async ValueTask<bool> SetAsync(IDistributedCache cache, string key)
        {
            await cache.SetAsync(key, Value, Options);
            return true;
        }

        [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
        static async ValueTask<bool> GetAsync(IDistributedCache cache, string key) => await cache.GetAsync(key) is not null;
    }
}
