using System.Globalization;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>A web farm in which every instance calls the cache, in alternating rounds with DistCache and with Redis.</summary>
internal static class FarmNumbers
{
    /// <summary>The JIT never quite stops, because it optimizes rarely called methods late. A warm instance stays below this number.</summary>
    private const int WarmMethods = 100;

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("nodes", "callers", "load", "delay", "rounds", "seconds", "warmup", "strict", "rate", "redis", "pgo", "set");
        var rounds = arguments.Number("rounds", 7, minimum: 1, maximum: 99);
        var time = TimeSpan.FromSeconds(arguments.Number("seconds", 1, minimum: 1, maximum: 60));
        var plans = FarmPlan.Read(arguments);
        if (OperatingSystem.IsWindows() && plans.Exists(static plan => plan.Setup.Delay > TimeSpan.Zero))
        {
            throw new UsageException("A delay needs Linux or macOS. Pass delay=0.");
        }

        Faults faults = default;
        foreach (var plan in plans)
        {
            faults += await MeasureFarmAsync(plan, rounds, time);
        }

        Console.WriteLine($"DistCache in all rounds and warm-ups: {faults}");
    }

    private static async Task<Faults> MeasureFarmAsync(FarmPlan plan, int rounds, TimeSpan time)
    {
        await using var farm = new FarmProcesses(plan.Setup);
        await farm.StartAsync();
        Faults faults = default;
        foreach (var cases in plan.Cases.GroupBy(static one => one.Load))
        {
            faults += await farm.WarmUpAsync(cases.Key, plan.WarmUp);
            foreach (var calls in cases)
            {
                // Each case runs some code that the warm-up's callers do not reach, so its first pair of rounds does not count.
                faults += (await MeasurePairAsync(farm, calls, time)).Ours.Result.Faults;
                List<(Round Ours, Round Theirs)> pairs = [];
                for (var round = 0; round < rounds; round++)
                {
                    pairs.Add(await MeasurePairAsync(farm, calls, time));
                    faults += pairs[^1].Ours.Result.Faults;
                }

                PrintCase(plan.Setup, calls, pairs);
            }
        }

        await PrintIdleAsync(farm);
        return faults;
    }

    private static async Task<(Round Ours, Round Theirs)> MeasurePairAsync(FarmProcesses farm, FarmCase calls, TimeSpan time)
    {
        var start = await farm.ReadInstancesAsync();
        var ours = await farm.CallAsync(Side.DistCache, calls, time);
        var (serverStart, middle) = (await farm.ReadRedisAsync(), await farm.ReadInstancesAsync());
        var theirs = await farm.CallAsync(Side.Redis, calls, time);
        var (end, server) = (await farm.ReadInstancesAsync(), await farm.ReadRedisAsync() - serverStart);

        // The messages that the nodes send only after their round count for that round.
        return (
            new(ours, (end - start) with { CpuSeconds = (middle - start).CpuSeconds }),
            new(theirs, server with { CpuSeconds = server.CpuSeconds + (end - middle).CpuSeconds })
        );
    }

    private static void PrintCase(FarmSetup setup, FarmCase calls, List<(Round Ours, Round Theirs)> pairs)
    {
        var (nodes, isByClock) = (setup.Nodes, calls.Rate > 0);
        Console.WriteLine(
            $"  {calls.Load}, {(isByClock ? $"{calls.Rate} calls a second" : $"{calls.Callers} callers")} on each of {nodes}: "
                + (
                    isByClock
                        ? $"mean latency {Measure.Spread(Ratios(static round => round.Result.MeanMicroseconds))} × Redis, "
                        : $"operations {Measure.Spread(Ratios(static round => round.Result.PerSecond))} × Redis, "
                )
                + $"p99 {Measure.Median(Ratios(static round => round.Result.P99Microseconds)):F2} ×, "
                + $"CPU {Measure.Median(Ratios(static round => round.CpuMicroseconds)):F2} ×"
        );
        PrintSide(Side.DistCache, pairs.ConvertAll(static pair => pair.Ours));
        PrintSide(Side.Redis, pairs.ConvertAll(static pair => pair.Theirs));
        Console.WriteLine($"| {nodes} | {setup.Describe(calls.Load)} | {string.Join(" | ", CellsOf(calls, pairs))} |");
        if (Measure.Median(pairs.Select(static pair => (double)pair.Ours.Usage.CompiledMethods)) / nodes is > WarmMethods and var methods)
        {
            Console.WriteLine($"    Not warm: each instance still compiled {methods:F0} methods in a pair of rounds. Raise warmup=.");
        }

        List<double> Ratios(Func<Round, double> figure) => pairs.ConvertAll(pair => figure(pair.Ours) / figure(pair.Theirs));
    }

    /// <summary>
    /// The cells of a row in docs/reference/benchmarks.md, after the nodes and the load. Callers have the columns that <see cref="FarmChart"/> reads.
    /// Calls by the clock have the rate, then the mean latency, the p99 latency and the CPU time, each in µs and as a multiple of Redis.
    /// </summary>
    private static string[] CellsOf(FarmCase calls, List<(Round Ours, Round Theirs)> pairs)
    {
        return calls.Rate > 0
            ?
            [
                $"{calls.Rate}",
                Both(static round => round.Result.MeanMicroseconds, "N0"),
                MultipleWithRange(static round => round.Result.MeanMicroseconds),
                Both(static round => round.Result.P99Microseconds, "N0"),
                Multiple(static round => round.Result.P99Microseconds),
                Both(static round => round.CpuMicroseconds, "N0"),
                Multiple(static round => round.CpuMicroseconds),
            ]
            :
            [
                $"{calls.Callers}",
                $"{Text(pairs.Select(static pair => pair.Ours.Result.PerSecond / 1_000), "N0")} k",
                MultipleWithRange(static round => round.Result.PerSecond),
                Multiple(static round => round.Result.P99Microseconds),
                Both(static round => round.Usage.Messages / round.Result.Operations, "F1"),
                Both(static round => round.Usage.Batches / round.Result.Operations, "F2"),
                Both(static round => round.CpuMicroseconds, "N0"),
            ];

        string Both(Func<Round, double> figure, string format) =>
            $"{Text(pairs.Select(pair => figure(pair.Ours)), format)} / {Text(pairs.Select(pair => figure(pair.Theirs)), format)}";

        string Multiple(Func<Round, double> figure) => Text(pairs.Select(pair => figure(pair.Ours) / figure(pair.Theirs)), "F2");

        string MultipleWithRange(Func<Round, double> figure)
        {
            var ratios = pairs.ConvertAll(pair => figure(pair.Ours) / figure(pair.Theirs));
            return string.Create(CultureInfo.InvariantCulture, $"{Measure.Median(ratios):F2} ({ratios.Min():F2}–{ratios.Max():F2})");
        }

        static string Text(IEnumerable<double> values, string format) =>
            Measure.Median(values).ToString(format, CultureInfo.InvariantCulture);
    }

    private static void PrintSide(Side side, List<Round> rounds)
    {
        Console.WriteLine(
            $"    {side, -9} {Median(static round => round.Result.PerSecond), 9:N0}/s   "
                + $"mean {Median(static round => round.Result.MeanMicroseconds), 6:N0} µs   "
                + $"p99 {Median(static round => round.Result.P99Microseconds), 7:N0} µs   "
                + $"per operation {Median(static round => round.Usage.Messages / round.Result.Operations):F2} messages, "
                + $"{Median(static round => round.Usage.Batches / round.Result.Operations):F3} batches, "
                + $"{Median(static round => round.CpuMicroseconds), 5:F1} µs CPU   "
                + $"{Faults.Sum(rounds.Select(static round => round.Result.Faults))}"
        );

        double Median(Func<Round, double> figure) => Measure.Median(rounds.Select(figure));
    }

    /// <summary>The idle nodes also run during the rounds of Redis. This shows how much they add to the CPU time of that side.</summary>
    private static async Task PrintIdleAsync(FarmProcesses farm)
    {
        var start = await farm.ReadInstancesAsync();
        await Task.Delay(TimeSpan.FromSeconds(1));
        var idle = await farm.ReadInstancesAsync() - start;
        Console.WriteLine($"  One idle second of all instances: {idle.CpuSeconds * 1_000:F0} ms CPU, {idle.Messages:F0} messages");
    }

    private sealed record Round(LoadResult Result, Usage Usage)
    {
        public double CpuMicroseconds => Usage.CpuSeconds * 1e6 / Result.Operations;
    }
}
