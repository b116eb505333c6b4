using System.Diagnostics;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>Calls at a fixed rate. Each call begins on the thread pool, as in a request, and does not wait for earlier calls.</summary>
internal static class ClockCalls
{
    public static ClockResult Run(Workload workload, int rate, TimeSpan time)
    {
        var calls = new Task<float>[(int)(rate * time.TotalSeconds)];
        var call = () => TimeAsync(workload);
        var clock = Stopwatch.StartNew();
        for (var i = 0; i < calls.Length; i++)
        {
            // Each call has a random moment within its interval, so the instances do not call in step.
            var dueMilliseconds = (i + Random.Shared.NextDouble()) * 1_000 / rate;
            if (dueMilliseconds - clock.Elapsed.TotalMilliseconds is > 0 and var early)
            {
                Thread.Sleep((int)Math.Ceiling(early));
            }

            calls[i] = Task.Run(call);
        }

        return new(Task.WhenAll(calls).GetAwaiter().GetResult(), clock.Elapsed.TotalSeconds, workload.Faults);
    }

    private static async Task<float> TimeAsync(Workload workload)
    {
        var start = Stopwatch.GetTimestamp();
        await workload.OperateAsync();
        return (float)Stopwatch.GetElapsedTime(start).TotalMicroseconds;
    }
}
