using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Benchmarks.Peers;

/// <summary>How much slower sets are while two nodes keep their entries on disk, and how long a node with many saved entries takes to start.</summary>
internal static class DiskNumbers
{
    private static readonly DistributedCacheEntryOptions Unlimited = new();

    private static readonly ReadOnlySequence<byte> Value = new(new byte[100]);

    public static async Task RunAsync(Arguments arguments)
    {
        var folder = Directory.CreateTempSubdirectory("distcache-");
        try
        {
            await CompareSetsAsync(
                folder,
                arguments.Number("rounds", 7),
                TimeSpan.FromSeconds(arguments.Number("seconds", 3)),
                arguments.Number("sets", 10_000)
            );
            await RestartAsync(folder, arguments.Number("restarts", 3), arguments.Number("entries", 1_000_000));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task CompareSetsAsync(DirectoryInfo folder, int rounds, TimeSpan time, int perSecond)
    {
        var ports = FreePorts.Take(4);
        using var plain = await StartAsync(0, ports[..2]);
        using var plainReplica = await StartAsync(1, ports[..2]);
        using var saving = await StartAsync(0, ports[2..], folder);
        using var savingReplica = await StartAsync(1, ports[2..], folder);
        await plain.WaitForOwnersAsync(2);
        await saving.WaitForOwnersAsync(2);
        List<double> times = [];
        List<double> costs = [];
        for (var round = 0; round <= rounds; round++)
        {
            var (without, with) = (await SetAsync(plain, time, perSecond), await SetAsync(saving, time, perSecond));
            if (round > 0)
            {
                times.Add(with.P50 / without.P50);
                costs.Add(with.Processor / without.Processor);
                Console.WriteLine(
                    $"round {round}   without a folder {without.PerSecond, 7:N0} sets/s, p50 {without.P50, 6:N0} µs, p99 {without.P99, 7:N0} µs, processors {without.Processor, 3:N0} µs each   with one {with.PerSecond, 7:N0} sets/s, p50 {with.P50, 6:N0} µs, p99 {with.P99, 7:N0} µs, processors {with.Processor, 3:N0} µs each"
                );
            }
        }

        Console.WriteLine($"with a folder a set takes {Measure.Spread(times)} × as long, and {Measure.Spread(costs)} × the processor time");
    }

    /// <summary>Sets begin on schedule, however long the earlier ones take.</summary>
    private static async Task<(double PerSecond, double P50, double P99, double Processor)> SetAsync(
        BenchmarkNode node,
        TimeSpan time,
        int perSecond
    )
    {
        var times = new ConcurrentBag<double>();
        List<Task> sets = [];
        var before = Cost.OfThisProcess();
        var clock = Stopwatch.StartNew();
        while (clock.Elapsed < time)
        {
            for (var due = (int)(clock.Elapsed.TotalSeconds * perSecond); sets.Count < due; )
            {
                sets.Add(SetOneAsync(sets.Count));
            }

            await Task.Delay(1);
        }

        await Task.WhenAll(sets);
        var perSecondReached = sets.Count / clock.Elapsed.TotalSeconds;
        var processor = (Cost.OfThisProcess() - before).Processor * 1e6 / sets.Count;
        double[] sorted = [.. times.Order()];
        return (perSecondReached, sorted[sorted.Length / 2], sorted[sorted.Length * 99 / 100], processor);

        async Task SetOneAsync(int i)
        {
            var started = Stopwatch.GetTimestamp();
            await node.Cache.SetAsync(Key(i), Value, Unlimited);
            times.Add(Stopwatch.GetElapsedTime(started).TotalMicroseconds);
        }
    }

    private static async Task RestartAsync(DirectoryInfo folder, int restarts, int entries)
    {
        var ports = FreePorts.Take(1);
        var files = folder.CreateSubdirectory("restart");
        using (var node = await StartAsync(0, ports, files))
        {
            for (var i = 0; i < entries; i++)
            {
                await node.Cache.SetAsync(Key(i), Value, Unlimited);
            }

            await node.Cluster.SaveAsync();
        }

        for (var restart = 1; restart <= restarts; restart++)
        {
            var started = Stopwatch.GetTimestamp();
            using var node = await StartAsync(0, ports, files);
            var seconds = Stopwatch.GetElapsedTime(started).TotalSeconds;
            var missing = 0;
            for (var i = 0; i < entries; i++)
            {
                missing += await node.Cache.GetAsync(Key(i)) is null ? 1 : 0;
            }

            Console.WriteLine(
                $"restart {restart} with {entries:N0} entries of 16 + 100 bytes: {seconds:F2} s until it answers, {missing:N0} missing"
            );
        }
    }

    private static Task<BenchmarkNode> StartAsync(int index, int[] ports, DirectoryInfo? folder = null) =>
        BenchmarkNode.StartAsync(
            index,
            ports,
            replicas: 1,
            WriteAck.All,
            folder: folder is null ? null : Path.Combine(folder.FullName, $"{index}")
        );

    private static string Key(int i) => string.Create(CultureInfo.InvariantCulture, $"key:{i:D12}");
}
