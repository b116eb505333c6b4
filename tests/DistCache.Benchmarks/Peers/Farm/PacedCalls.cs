using System.Diagnostics;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>Times are in milliseconds. The slow share is that of all calls that took over 50 ms.</summary>
internal sealed record PacedResult(double GetP99, double LongestGet, double SetP99, double LongestSet, double SlowShare, Faults Faults);

/// <summary>About 500 calls a second, three in ten of them writes. The clock starts each call, so a stall does not hide later calls.</summary>
internal static class PacedCalls
{
    public const int SlowMilliseconds = 50;

    public static PacedResult Run(Workload workload, TimeSpan time)
    {
        List<Task<(bool IsSet, double Milliseconds)>> running = [];
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; Thread.Sleep(2))
        {
            running.Add(Task.Run(() => TimeAsync(workload)));
        }

        var calls = Task.WhenAll(running).GetAwaiter().GetResult();
        var (gets, sets) = (TimesOf(isSet: false), TimesOf(isSet: true));
        var slowShare = calls.Count(static call => call.Milliseconds > SlowMilliseconds) / (double)calls.Length;
        return new(gets[gets.Length * 99 / 100], gets[^1], sets[sets.Length * 99 / 100], sets[^1], slowShare, workload.Faults);

        double[] TimesOf(bool isSet) =>
            [.. calls.Where(call => call.IsSet == isSet).Select(static call => call.Milliseconds).Order().DefaultIfEmpty()];
    }

    private static async Task<(bool IsSet, double Milliseconds)> TimeAsync(Workload workload)
    {
        var (isSet, start) = (Random.Shared.Next(10) < 3, Stopwatch.GetTimestamp());
        await workload.OperateAsync(isSet);
        return (isSet, Stopwatch.GetElapsedTime(start).TotalMilliseconds);
    }
}
