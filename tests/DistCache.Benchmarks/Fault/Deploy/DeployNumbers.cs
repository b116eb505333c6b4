using System.Diagnostics;

namespace DistCache.Benchmarks.Fault.Deploy;

/// <summary>
/// A deployment that waits for readiness only: what it loses, how long it takes, and what callers see. A crash follows a rolling update.
/// <code>fault deploy event=rolling|bluegreen|scalein nodes=3 keys=1000000 bytes=1024 delay=1 grace=10 writes=0</code>
/// </summary>
internal sealed class DeployNumbers(DeploySetup setup, DeployPlatform platform)
{
    /// <summary>The platform may notice only after this time that an instance is ready.</summary>
    private static readonly TimeSpan ProbePeriod = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan WarmUpTime = TimeSpan.FromSeconds(3);

    private readonly List<CallsResult> _calls = [];
    private readonly List<Task<TimeSpan>> _stops = [];

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly(DeploySetup.Names);
        var setup = new DeploySetup(arguments);
        await using var platform = new DeployPlatform(setup);
        var numbers = new DeployNumbers(setup, platform);
        await numbers.FillAsync();
        await numbers.WarmUpAsync();
        var line = await numbers.MeasureEventAsync();
        try
        {
            // The survivor of two nodes has no peer for second copies.
            line += setup is { Event: DeployEvent.Rolling, Nodes: > 2 } ? await numbers.MeasureCrashAsync() : "";
        }
        finally
        {
            Console.WriteLine(line);
        }
    }

    private async Task FillAsync()
    {
        var instances = Enumerable.Range(0, setup.Nodes).Select(_ => platform.Start()).ToList();
        await Task.WhenAll(instances.Select(static instance => instance.WaitUntilAsync(new(DeployStep.IsReady))));
        await platform.SettleAsync();

        // One writer is enough to saturate a small machine.
        setup.RequireAllKeys(await instances[0].AskAsync<int>(new(DeployStep.Fill)));
        await platform.SettleAsync();
    }

    /// <summary>Old instances have compiled their read path long before a deployment. New instances get no warm-up.</summary>
    private async Task WarmUpAsync()
    {
        await platform.AskAllAsync<bool>(new(DeployStep.StartCalls));
        await Task.Delay(WarmUpTime);
        await platform.AskAllAsync<CallsResult>(new(DeployStep.StopCalls));
    }

    private async Task<string> MeasureEventAsync()
    {
        await Task.WhenAll(platform.Running.Select(CallWhenReadyAsync));
        var (clock, bytesBefore) = (Stopwatch.StartNew(), platform.RelayedBytes);
        await (setup.Event == DeployEvent.ScaleIn ? BeginStopsAsync(platform.Running[..(setup.Nodes / 2)]) : ReplaceAllAsync());
        var stops = string.Join('/', (await Task.WhenAll(_stops)).Select(static stop => $"{stop.TotalSeconds:F1}"));
        await platform.SettleAsync();
        var (seconds, bytes) = (clock.Elapsed.TotalSeconds, platform.RelayedBytes - bytesBefore);
        _calls.AddRange(await platform.AskAllAsync<CallsResult>(new(DeployStep.StopCalls)));
        var bytesOfCopies = (double)setup.Layout.Copies(setup.Nodes) * setup.Keys * (DeployEntries.KeyOf(0).Length + setup.ValueBytes);
        return $"{setup}: {await CheckAsync()}; {Describe(_calls)}; "
            + $"{seconds:F1} s until all copies exist, stops {stops} s, moved {bytes / bytesOfCopies:F2} x all copies";
    }

    private async Task ReplaceAllAsync()
    {
        foreach (var old in platform.Running.Chunk(setup.Event == DeployEvent.Rolling ? 1 : setup.Nodes))
        {
            await Task.WhenAll(old.Select(_ => CallWhenReadyAsync(platform.Start())));
            await Task.Delay(ProbePeriod);
            await BeginStopsAsync(old);
        }
    }

    private async Task CallWhenReadyAsync(Pod pod)
    {
        await pod.WaitUntilAsync(new(DeployStep.IsReady));
        await pod.AskAsync<bool>(new(DeployStep.StartCalls, WritesPerSecond: setup.WritesPerSecond));
    }

    /// <summary>A platform does not wait for an old instance to end, so stops overlap with the next steps.</summary>
    private async Task BeginStopsAsync(Pod[] pods)
    {
        _calls.AddRange(await Task.WhenAll(pods.Select(static pod => pod.AskAsync<CallsResult>(new(DeployStep.StopCalls)))));
        _stops.AddRange(pods.Select(pod => platform.StopAsync(pod, setup.Grace)));
    }

    private async Task<string> MeasureCrashAsync()
    {
        await platform.SettleAsync();
        await platform.AskAllAsync<bool>(new(DeployStep.StartCalls));
        var clock = Stopwatch.StartNew();
        await platform.StopAsync(platform.Running[0], grace: TimeSpan.Zero);
        await platform.SettleAsync();
        var seconds = clock.Elapsed.TotalSeconds;
        var calls = await platform.AskAllAsync<CallsResult>(new(DeployStep.StopCalls));
        return $"; copies back {seconds:F1} s after a crash ({await CheckAsync()}; {Describe(calls)})";
    }

    private async Task<string> CheckAsync()
    {
        var versions = _calls.SelectMany(static calls => calls.Versions).ToDictionary();
        var checks = await platform.AskAllAsync<CheckResult>(new(DeployStep.Check, Versions: versions));
        setup.RequireAllKeys(checks.Sum(static check => check.Keys));
        var lost = $"lost {checks.Sum(static check => check.Lost):N0} of all keys";
        return setup.WritesPerSecond == 0
            ? lost
            : $"{lost}, outdated {checks.Sum(static check => check.Outdated):N0} of {versions.Count:N0} overwritten";
    }

    public static string Describe(IReadOnlyCollection<CallsResult> calls)
    {
        float[] gets = [.. calls.SelectMany(static one => one.GetMilliseconds).Order()];
        return $"{calls.Sum(static one => one.Misses):N0} misses, {calls.Sum(static one => one.Failures):N0} failed calls, "
            + $"p99 {gets.ElementAtOrDefault(gets.Length * 99 / 100):F1} ms of {gets.Length:N0} gets";
    }
}
