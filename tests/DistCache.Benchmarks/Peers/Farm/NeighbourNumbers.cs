namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>What the callers of a healthy instance see while another instance is in trouble.</summary>
internal static class NeighbourNumbers
{
    private const int Healthy = 0;
    private const int Troubled = 2;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(400);
    private static readonly TimeSpan PauseInterval = TimeSpan.FromMilliseconds(1_500);

    /// <summary>The nodes get this long to recover, so that one trouble does not affect the next measurement.</summary>
    private static readonly TimeSpan Recovery = TimeSpan.FromSeconds(7);

    private enum Trouble
    {
        None,
        Starved,
        Paused,
    }

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("nodes", "layout", "trouble", "seconds", "warmup");
        var (troubles, warmUp) = (arguments.Choices<Trouble>("trouble"), FarmPlan.ReadWarmUp(arguments));
        var time = TimeSpan.FromSeconds(arguments.Number("seconds", 12, minimum: 2, maximum: 600));
        if (OperatingSystem.IsWindows() && troubles.Contains(Trouble.Paused))
        {
            throw new UsageException("Pausing a process needs Linux or macOS. Pass trouble=none,starved.");
        }

        var nodes = arguments.Number("nodes", 3, minimum: 3, maximum: 32);
        await using var farm = new FarmProcesses(new(nodes) { Layout = Layouts.Read(arguments) });
        await farm.StartAsync();
        await farm.WarmUpAsync(Load.Uniform, warmUp);
        foreach (var trouble in troubles)
        {
            await MeasureAsync(farm, trouble, Side.Redis, time);
            await MeasureAsync(farm, trouble, Side.DistCache, time);
        }
    }

    private static async Task MeasureAsync(FarmProcesses farm, Trouble trouble, Side side, TimeSpan time)
    {
        await farm.SettleAsync();
        var calls = farm.AskAsync<PacedResult>(Healthy, new(Step.Pace, side, Time: time));
        var disturbance = trouble switch
        {
            Trouble.Starved => farm.AskAsync<bool>(Troubled, new(Step.Starve, Time: time)),
            Trouble.Paused => PauseRepeatedlyAsync(farm[Troubled], time),
            _ => Task.CompletedTask,
        };
        await disturbance;
        var result = await calls;
        Console.WriteLine(
            $"  {trouble, -7} {side, -9}   gets p99 {result.GetP99, 5:F1} max {result.LongestGet, 4:F0} ms   "
                + $"sets p99 {result.SetP99, 5:F1} max {result.LongestSet, 4:F0} ms   "
                + $"{result.SlowShare:P1} over {PacedCalls.SlowMilliseconds} ms   {result.Faults}"
        );
        await Task.Delay(trouble == Trouble.None ? TimeSpan.Zero : Recovery);
    }

    /// <summary>Stops all threads of the instance, as long garbage collections do.</summary>
    private static async Task PauseRepeatedlyAsync(ChildProcess instance, TimeSpan time)
    {
        for (var i = 0; i < (int)(time / PauseInterval); i++)
        {
            instance.Pause();
            await Task.Delay(Pause);
            instance.Continue();
            await Task.Delay(PauseInterval - Pause);
        }
    }
}
