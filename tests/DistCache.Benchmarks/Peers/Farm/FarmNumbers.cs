namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>A web farm in which every instance calls the cache, in alternating rounds with DistCache and with one redis-server.</summary>
internal static class FarmNumbers
{
    /// <summary>The JIT never quite stops, because it optimizes rarely called methods late. A warm instance stays below this number.</summary>
    private const int WarmMethods = 100;

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("nodes", "callers", "load", "delay", "rounds", "seconds", "warmup", "strict");
        var rounds = arguments.Number("rounds", 7, minimum: 1, maximum: 99);
        var time = TimeSpan.FromSeconds(arguments.Number("seconds", 1, minimum: 1, maximum: 60));
        var plans = FarmPlan.Read(arguments);
        if (OperatingSystem.IsWindows() && plans.Exists(static plan => plan.Delay > TimeSpan.Zero))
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
        await using var farm = new FarmProcesses(plan.Delay);
        await farm.StartAsync(plan.Nodes, plan.IsStrict);
        Faults faults = default;
        foreach (var (index, cases) in plan.Cases.GroupBy(static one => one.Load).Index())
        {
            // The first load has made the JIT compile most of the code.
            faults += await farm.WarmUpAsync(cases.Key, index == 0 ? plan.WarmUp : plan.WarmUp / 6);
            foreach (var (load, callers) in cases)
            {
                List<(Round Ours, Round Theirs)> pairs = [];
                for (var round = 0; round < rounds; round++)
                {
                    pairs.Add(await MeasurePairAsync(farm, load, callers, time));
                    faults += pairs[^1].Ours.Result.Faults;
                }

                PrintCase($"{load}, {callers} callers on each of {plan.Nodes}", plan.Nodes, pairs);
            }
        }

        await PrintIdleAsync(farm);
        return faults;
    }

    private static async Task<(Round Ours, Round Theirs)> MeasurePairAsync(FarmProcesses farm, Load load, int callers, TimeSpan time)
    {
        var start = await farm.ReadInstancesAsync();
        var ours = await farm.CallAsync(Side.DistCache, load, callers, time);
        var (serverStart, middle) = (await farm.ReadRedisAsync(), await farm.ReadInstancesAsync());
        var theirs = await farm.CallAsync(Side.Redis, load, callers, time);
        var (end, server) = (await farm.ReadInstancesAsync(), await farm.ReadRedisAsync() - serverStart);

        // The messages that the nodes send only after their round count for that round.
        return (
            new(ours, (end - start) with { CpuSeconds = (middle - start).CpuSeconds }),
            new(theirs, server with { CpuSeconds = server.CpuSeconds + (end - middle).CpuSeconds })
        );
    }

    private static void PrintCase(string name, int nodes, List<(Round Ours, Round Theirs)> pairs)
    {
        Console.WriteLine(
            $"  {name}: operations {Measure.Spread(Ratios(static round => round.Result.PerSecond))} × Redis, "
                + $"p99 {Measure.Median(Ratios(static round => round.Result.P99Microseconds)):F2} ×, "
                + $"CPU {Measure.Median(Ratios(static round => round.CpuMicroseconds)):F2} ×"
        );
        PrintSide(Side.DistCache, pairs.ConvertAll(static pair => pair.Ours));
        PrintSide(Side.Redis, pairs.ConvertAll(static pair => pair.Theirs));
        if (Measure.Median(pairs.Select(static pair => (double)pair.Ours.Usage.CompiledMethods)) / nodes is > WarmMethods and var methods)
        {
            Console.WriteLine($"    Not warm: each instance still compiled {methods:F0} methods in a pair of rounds. Raise warmup=.");
        }

        List<double> Ratios(Func<Round, double> figure) => pairs.ConvertAll(pair => figure(pair.Ours) / figure(pair.Theirs));
    }

    private static void PrintSide(Side side, List<Round> rounds)
    {
        Console.WriteLine(
            $"    {side, -9} {Median(static round => round.Result.PerSecond), 9:N0}/s   "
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
