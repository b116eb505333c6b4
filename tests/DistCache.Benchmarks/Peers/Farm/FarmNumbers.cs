namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>A web farm in which every instance calls the cache, in alternating rounds with DistCache and with each server.</summary>
internal static class FarmNumbers
{
    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly(
            "nodes",
            "layout",
            "callers",
            "load",
            "delay",
            "rounds",
            "seconds",
            "warmup",
            "strict",
            "rate",
            "redis",
            "servers",
            "pgo",
            "set"
        );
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
                // Each case runs some code that the warm-up's callers do not reach, so its first turn does not count.
                faults += (await TakeTurnAsync(farm, plan.Setup.Servers.Count, calls, time)).Ours.Result.Faults;
                List<Turn> turns = [];
                for (var round = 0; round < rounds; round++)
                {
                    turns.Add(await TakeTurnAsync(farm, plan.Setup.Servers.Count, calls, time));
                    faults += turns[^1].Ours.Result.Faults;
                }

                FarmReport.Print(plan.Setup, calls, turns);
            }
        }

        await PrintIdleAsync(farm, plan.Setup.Servers);
        return faults;
    }

    private static async Task<Turn> TakeTurnAsync(FarmProcesses farm, int servers, FarmCase calls, TimeSpan time)
    {
        var start = await farm.ReadInstancesAsync();
        var ours = await farm.CallAsync(Side.DistCache, calls, time);
        Usage ourUsage = default;
        List<Round> theirs = [];
        for (var server = 0; server < servers; server++)
        {
            var (serverStart, before) = (await farm.ReadServerAsync(server), await farm.ReadInstancesAsync());
            var result = await farm.CallAsync(Side.Redis, calls, time, server);
            var (after, usage) = (await farm.ReadInstancesAsync(), await farm.ReadServerAsync(server) - serverStart);
            theirs.Add(new(result, usage with { CpuSeconds = usage.CpuSeconds + (after - before).CpuSeconds }));
            if (server == 0)
            {
                // The messages that the nodes send only after their round count for that round.
                ourUsage = (after - start) with { CpuSeconds = (before - start).CpuSeconds };
            }
        }

        return new(new(ours, ourUsage), theirs);
    }

    /// <summary>Idle nodes and servers also run during the rounds of the other sides. This shows how much CPU time they take.</summary>
    private static async Task PrintIdleAsync(FarmProcesses farm, IReadOnlyList<string> servers)
    {
        var (serversStart, start) = (await ReadServersAsync(), await farm.ReadInstancesAsync());
        await Task.Delay(TimeSpan.FromSeconds(1));
        var idle = await farm.ReadInstancesAsync() - start;
        Console.WriteLine($"  One idle second of all instances: {idle.CpuSeconds * 1_000:F0} ms CPU, {idle.Messages:F0} messages");
        foreach (var (name, before, after) in servers.Zip(serversStart, await ReadServersAsync()))
        {
            Console.WriteLine($"  One idle second of {name}: {(after - before).CpuSeconds * 1_000:F0} ms CPU");
        }

        Task<Usage[]> ReadServersAsync() => Task.WhenAll(Enumerable.Range(0, servers.Count).Select(farm.ReadServerAsync));
    }
}
