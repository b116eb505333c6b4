using System.Diagnostics;
using DistCache.Benchmarks.Fault.Deploy;
using DistCache.Benchmarks.Peers.Farm;

namespace DistCache.Benchmarks.Peers.Many;

/// <summary>
/// A page of 100 objects by GetOrCreateManyAsync, beside concurrent single calls of DistCache and of two other caches on Redis.
/// <code>peer many delay=1 rounds=9 warmup=8</code>
/// </summary>
internal sealed class ManyNumbers(DeployPlatform platform)
{
    private const int Nodes = 3;

    private static readonly PageCache[] Caches = Enum.GetValues<PageCache>();

    /// <summary>Lets the background writes of one step end before the next step is timed.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private int _pages;

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("delay", "rounds", "warmup");
        var setup = new DeploySetup(new([$"delay={arguments.Number("delay", 1, minimum: 1, maximum: 20)}"]));
        var rounds = arguments.Number("rounds", 9, minimum: 1, maximum: 100);
        var warmUp = TimeSpan.FromSeconds(arguments.Number("warmup", 8, maximum: 60));

        // The instances inherit this. With profile-guided optimization, the JIT would not come to rest in so short a run.
        Environment.SetEnvironmentVariable("DOTNET_TieredPGO", "0");
        using var redis = new FarmRedis();
        await redis.StartAsync(RedisShape.Single, primaries: 1, usesTls: true);
        using var relay = new DelayRelay(setup.Delay) { IsolatesConnections = true };
        string[] redisWords = [$"redis=127.0.0.1:{relay.Forward(redis.ClientPort)}", $"redis-certificate={redis.CertificateHash}"];
        await using var platform = new DeployPlatform(setup) { Command = [.. ManyInstance.Command, .. redisWords] };
        await platform.GrowAsync(Nodes);

        var results = await new ManyNumbers(platform).MeasureAsync(warmUp, rounds);
        var roundTrip = RedisSide.PlainClientP50(relay.Forward(redis.ClearTextPort), requests: 200) / 1_000;
        Console.WriteLine($"{Nodes} instances, TLS, {setup.Delay.TotalMilliseconds} ms each way, measured round trip {roundTrip:F2} ms");
        Console.WriteLine(
            $"{Page.Objects} objects, {PageCalls.QueryMilliseconds} ms for a factory call, median (range) of {rounds} rounds"
        );
        Print(results, roundTrip);
    }

    private async Task<List<Round>> MeasureAsync(TimeSpan warmUp, int rounds)
    {
        foreach (var cache in Caches)
        {
            for (var clock = Stopwatch.StartNew(); clock.Elapsed < warmUp; )
            {
                await RunRoundAsync(cache, pause: TimeSpan.Zero);
            }
        }

        List<Round> results = [];
        for (var turn = 0; turn < rounds * Caches.Length; turn++)
        {
            results.Add(await RunRoundAsync(Caches[turn % Caches.Length], Pause));
        }

        return results;
    }

    /// <summary>
    /// Each instance in turn reads a page that another has written, a missing page and a missing object. Then all instances read one
    /// missing page at once.
    /// </summary>
    private async Task<Round> RunRoundAsync(PageCache cache, TimeSpan pause)
    {
        var (pods, cached) = (platform.Running, new PageResult[Nodes]);
        for (var i = 0; i < Nodes; i++)
        {
            var page = new Page(cache, _pages++);
            await pods[(i + 1) % Nodes].AskAsync<bool>(new(DeployStep.WritePage, Page: page));
            await Task.Delay(pause);
            cached[i] = await pods[i].AskAsync<PageResult>(new(DeployStep.ReadPage, Page: page));
            if (cached[i].Loads > 0)
            {
                throw new InvalidOperationException($"{page} was cached, but {cached[i].Loads} objects were loaded; expected none.");
            }
        }

        var (alone, single) = (await ReadMissingAsync(Page.Objects), await ReadMissingAsync(count: 1));
        await Task.Delay(pause);
        return new(
            cache,
            cached,
            alone,
            single,
            await platform.AskAllAsync<PageResult>(new(DeployStep.ReadPage, Page: new(cache, _pages++)))
        );

        async Task<PageResult[]> ReadMissingAsync(int count)
        {
            List<PageResult> reads = [];
            foreach (var pod in pods)
            {
                await Task.Delay(pause);
                reads.Add(await pod.AskAsync<PageResult>(new(DeployStep.ReadPage, Page: new(cache, _pages++, count))));
            }

            return [.. reads];
        }
    }

    private static void Print(List<Round> results, double roundTripMilliseconds)
    {
        Console.WriteLine(
            "| Cache | Cached (ms) | In round trips | Missing (ms) | CPU (ms) | Loads per object | Factory calls per instance "
                + "| Missing on one instance (ms) | One missing object (ms) |"
        );
        Console.WriteLine("|---|---|---|---|---|---|---|---|---|");
        foreach (var rounds in results.GroupBy(static round => round.Cache))
        {
            double[] cached = [.. rounds.Select(static round => round.Cached.Average(static read => read.Milliseconds))];
            string[] cells =
            [
                Describe(rounds.Key),
                Spread(cached, "F1"),
                $"{Measure.Median(cached) / roundTripMilliseconds:F1}",
                Spread([.. rounds.Select(static round => round.Missing.Average(static read => read.Milliseconds))], "F0"),
                Spread([.. rounds.Select(static round => round.Missing.Sum(static read => read.CpuMilliseconds))], "F0"),
                Spread([.. rounds.Select(static round => round.Missing.Sum(static read => read.Loads) / (double)Page.Objects)], "F2"),
                Spread([.. rounds.SelectMany(static round => round.Missing).Select(static read => read.FactoryCalls)], "F0"),
                Spread([.. rounds.Select(static round => round.Alone.Average(static read => read.Milliseconds))], "F1"),
                Spread([.. rounds.Select(static round => round.Single.Average(static read => read.Milliseconds))], "F1"),
            ];
            Console.WriteLine($"| {string.Join(" | ", cells)} |");
        }
    }

    private static string Spread(double[] values, string format) =>
        $"{Measure.Median(values).ToString(format)} ({values.Min().ToString(format)}–{values.Max().ToString(format)})";

    private static string Describe(PageCache cache) =>
        cache switch
        {
            PageCache.Batch => "DistCache, `GetOrCreateManyAsync`",
            PageCache.Singles => "DistCache, single calls",
            PageCache.Microsoft => "Microsoft's `HybridCache` on Redis",
            PageCache.Fusion => "FusionCache on Redis",
            PageCache.FusionWithLocker => "FusionCache with its Redis locker",
            _ => throw new ArgumentOutOfRangeException(nameof(cache)),
        };

    private sealed record Round(PageCache Cache, PageResult[] Cached, PageResult[] Alone, PageResult[] Single, PageResult[] Missing);
}
