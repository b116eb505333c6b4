using System.Diagnostics;
using System.Globalization;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Benchmarks.Peers;

/// <summary>
/// What near copies cost a write: one caller sets keys that two other nodes own, in turns such that no node has copies of, and such that a fourth node has just
/// copied. Values of 1 KiB, one replica.
/// </summary>
internal static class NearWriteNumbers
{
    private const int Keys = 4_096;
    private const int CopyBytes = 64 << 20;

    private static readonly byte[] Value = new byte[1_024];
    private static readonly DistributedCacheEntryOptions Options = new();

    public static async Task RunAsync(Arguments arguments)
    {
        var ports = FreePorts.Take(4);
        using var first = BenchmarkNode.StartProcess(0, ports, replicas: 1, WriteAck.Majority);
        using var second = BenchmarkNode.StartProcess(1, ports, replicas: 1, WriteAck.Majority);
        using var writer = await BenchmarkNode.StartAsync(2, ports, replicas: 1, WriteAck.Majority, nearBytes: CopyBytes);
        using var reader = await BenchmarkNode.StartAsync(3, ports, replicas: 1, WriteAck.Majority, nearBytes: CopyBytes);
        await writer.WaitForOwnersAsync(4);
        await reader.WaitForOwnersAsync(4);
        var keys = Enumerable
            .Range(0, int.MaxValue)
            .Select(static i => string.Create(CultureInfo.InvariantCulture, $"key:{i:D12}"))
            .Where(key => writer.Cluster.View.OwnersOf(key).All(owner => owner is "node-0" or "node-1"))
            .Take(Keys)
            .ToArray();
        for (var round = 0; round <= arguments.Number("rounds", 7); round++)
        {
            var alone = await SetAllAsync(writer, keys);

            // The first reads of a node lead to a lease, and the next ones to copies.
            for (var pass = 0; pass < 3; pass++)
            {
                await Parallel.ForEachAsync(keys, async (key, _) => await reader.Cache.GetAsync(key));
            }

            var copied = await SetAllAsync(writer, keys);

            // The first round warms both up.
            if (round > 0)
            {
                Console.WriteLine(
                    $"round {round}   nobody has copies: p50 {alone.P50, 7:N1} µs   p99 {alone.P99, 8:N1} µs   another node has: p50 {copied.P50, 7:N1} µs   p99 {copied.P99, 8:N1} µs"
                );
            }
        }
    }

    private static async Task<(double P50, double P99)> SetAllAsync(BenchmarkNode writer, string[] keys)
    {
        var times = new double[keys.Length];
        for (var i = 0; i < keys.Length; i++)
        {
            var start = Stopwatch.GetTimestamp();
            await writer.Cache.SetAsync(keys[i], Value, Options);
            times[i] = Stopwatch.GetElapsedTime(start).TotalMicroseconds;
        }

        Array.Sort(times);
        return (times[times.Length / 2], times[times.Length * 99 / 100]);
    }
}
