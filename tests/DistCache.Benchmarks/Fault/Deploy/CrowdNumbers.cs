using System.Diagnostics;
using DistCache.Benchmarks.Peers.Everyday;
using DistCache.Benchmarks.Peers.Farm;

namespace DistCache.Benchmarks.Fault.Deploy;

/// <summary>
/// A large cluster of real processes: the cost of a member at rest, then a crash, then a rolling update.
/// <code>fault crowd nodes=20 settle=45 seconds=20 replace=20 keys=5000 grace=30</code>
/// </summary>
internal sealed class CrowdNumbers(DeploySetup setup, DeployPlatform platform)
{
    private const int Readers = 3;

    private static readonly DeployOrder StartReads = new(DeployStep.StartCalls, GetsPerSecond: 2);

    /// <summary>The members that some instance declared dead before they were killed or told to stop.</summary>
    private readonly HashSet<Pod> _wronglyDead = [];

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("nodes", "settle", "seconds", "replace", "keys", "grace");
        var nodes = arguments.Number("nodes", 20, minimum: 3, maximum: 100);
        var replaced = arguments.Number("replace", nodes, maximum: nodes);
        var settleTime = TimeSpan.FromSeconds(arguments.Number("settle", 45, maximum: 600));
        var measuredTime = TimeSpan.FromSeconds(arguments.Number("seconds", 20, minimum: 1, maximum: 600));
        var setup = new DeploySetup(new([$"keys={arguments.Text("keys", "5000")}", $"grace={arguments.Text("grace", "30")}"]));

        // A relay takes four threads for each connection, and 100 members have thousands of connections.
        await using var platform = new DeployPlatform(setup) { Command = SiteInstance.Command, UsesRelays = false };
        var numbers = new CrowdNumbers(setup, platform);
        try
        {
            await numbers.StartAsync(nodes);
            await numbers.MeasureRestAsync(settleTime, measuredTime);
            await numbers.MeasureCrashAsync();
            if (replaced > 0)
            {
                await platform.GrowAsync(nodes);
                await numbers.MeasureUpdateAsync(replaced);
            }
        }
        catch (Exception exception) when (exception is TimeoutException or EndOfStreamException or InvalidOperationException)
        {
            numbers.Report("The run did not finish");
            throw;
        }
    }

    private async Task StartAsync(int nodes)
    {
        var clock = Stopwatch.StartNew();
        await platform.GrowSlowlyAsync(nodes);
        Report($"Start: {nodes} nodes are ready and safe after {clock.Elapsed.TotalSeconds:F1} s");
        await platform.Running[0].AskAsync<int>(new(DeployStep.Fill));
    }

    private async Task MeasureRestAsync(TimeSpan settleTime, TimeSpan measuredTime)
    {
        // The first reading compiles its own code, which must not count as the cost of a member.
        await ReadFootprintsAsync();
        await Task.Delay(settleTime);
        var before = await ReadFootprintsAsync();
        await Task.Delay(measuredTime);
        var after = await ReadFootprintsAsync();
        var (cores, messages) = (PerSecond(static usage => usage.CpuSeconds), PerSecond(static usage => usage.Messages));
        Report(
            $"At rest, mean of the nodes: {cores.Average():P2} of a core (highest {cores.Max():P2}), "
                + $"{messages.Average():F1} messages/s (highest {messages.Max():F1}), "
                + $"working set {after.Average(static node => node.WorkingSetBytes) / (1 << 20):F0} MiB, "
                + $"{after.Average(static node => node.Handles):F0} handles"
        );

        double[] PerSecond(Func<Usage, double> amount) =>
            [
                .. before.Zip(after, (first, last) =>
                    amount(last.Usage - first.Usage) / Stopwatch.GetElapsedTime(first.Timestamp, last.Timestamp).TotalSeconds
                ),
            ];
    }

    private Task<Footprint[]> ReadFootprintsAsync() => platform.AskAllAsync<Footprint>(new(DeployStep.ReadFootprint));

    private async Task MeasureCrashAsync()
    {
        var (victim, clock) = (platform.Running[^1], Stopwatch.StartNew());
        await StopAsync(victim, grace: TimeSpan.Zero);
        await platform.SettleAsync();
        Report($"Crash: safe after {clock.Elapsed.TotalSeconds:F1} s, {await CheckAsync()}");

        // If the wording of the log changed, the count of wrong deaths would silently stay 0.
        await Wait.UntilAsync(() => DeclaredDead([victim]).Any(), $"a log says that {victim.Name} is declared dead");
    }

    /// <summary>An old instance is told to stop as soon as its successor is ready. The successor of a reader goes on reading.</summary>
    private async Task MeasureUpdateAsync(int replaced)
    {
        List<Pod> readers = [.. platform.Running[..Readers]];
        List<CallsResult> calls = [];
        List<Task<TimeSpan>> stops = [];
        await Task.WhenAll(readers.Select(static reader => reader.AskAsync<bool>(StartReads)));
        var clock = Stopwatch.StartNew();
        foreach (var old in platform.Running[..replaced])
        {
            var successor = platform.Start();
            await successor.WaitUntilAsync(new(DeployStep.IsReady));
            if (readers.Remove(old))
            {
                readers.Add(successor);
                await successor.AskAsync<bool>(StartReads);
                calls.Add(await StopReadsAsync(old));
            }

            stops.Add(StopAsync(old, setup.Grace));
            await platform.WaitForIdleCoresAsync();
            Console.Error.WriteLine($"Replaced {stops.Count} of {replaced} instances after {clock.Elapsed.TotalSeconds:F0} s.");
        }

        var longestStop = (await Task.WhenAll(stops)).Max();
        await platform.SettleAsync();
        var seconds = clock.Elapsed.TotalSeconds;
        calls.AddRange(await Task.WhenAll(readers.Select(StopReadsAsync)));
        Report(
            $"Rolling update of {replaced}: safe after {seconds:F1} s, longest stop {longestStop.TotalSeconds:F1} s, "
                + $"{DeployNumbers.Describe(calls)}, {await CheckAsync()}"
        );
    }

    private static Task<CallsResult> StopReadsAsync(Pod reader) => reader.AskAsync<CallsResult>(new(DeployStep.StopCalls));

    private Task<TimeSpan> StopAsync(Pod pod, TimeSpan grace)
    {
        _wronglyDead.UnionWith(DeclaredDead([pod]));
        return platform.StopAsync(pod, grace);
    }

    /// <summary>Asks one instance at a time, so that the check itself does not starve the members.</summary>
    private async Task<string> CheckAsync()
    {
        List<CheckResult> checks = [];
        foreach (var pod in platform.Running)
        {
            checks.Add(await pod.AskAsync<CheckResult>(new(DeployStep.Check, Versions: [])));
        }

        setup.RequireAllKeys(checks.Sum(static check => check.Keys));
        return $"lost {checks.Sum(static check => check.Lost):N0} of {setup.Keys:N0} entries";
    }

    private void Report(string result)
    {
        _wronglyDead.UnionWith(DeclaredDead(platform.Running));
        Console.WriteLine($"{result}; {_wronglyDead.Count} running members declared dead so far");
    }

    /// <summary>Reads the logs, because <see cref="DistCacheCluster.ViewChanged"/> may skip a death that is soon refuted.</summary>
    private IEnumerable<Pod> DeclaredDead(Pod[] pods) =>
        platform.Logs.SelectMany(log => pods.Where(pod => log.Contains($" {pod.Name} is declared dead", StringComparison.Ordinal)));
}
