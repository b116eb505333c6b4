using System.Diagnostics;

namespace DistCache.TestHarness;

/// <summary>
/// Measures when this process had no processor or no thread-pool thread. A thread of its own queues a work item every 100 ms and waits for it.
/// The result helps to explain a failure. It never excuses one.
/// </summary>
public sealed class StarvationMeter : IDisposable
{
    /// <summary>Shorter delays are not reported. With the default options, a writer waits so long for a replica.</summary>
    public static readonly TimeSpan Threshold = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(100);

    private readonly Action<Starvation> _report;
    private volatile bool _isDisposed;

    /// <param name="report">Called on the meter's thread when a starvation has ended.</param>
    public StarvationMeter(Action<Starvation> report)
    {
        _report = report;
        new Thread(Run) { IsBackground = true, Name = "starvation meter" }.Start();
    }

    public void Dispose() => _isDisposed = true;

    private void Run()
    {
        using var done = new SemaphoreSlim(0);
        while (!_isDisposed)
        {
            var from = Stopwatch.GetTimestamp();
            Thread.Sleep(Interval);
            ThreadPool.UnsafeQueueUserWorkItem(static done => done.Release(), done, preferLocal: false);
            done.Wait();
            var delay = new Starvation(from, Stopwatch.GetTimestamp());
            if (delay.Length >= Interval + Threshold)
            {
                _report(delay);
            }
        }
    }
}

/// <summary>A time without a thread, in timestamps of <see cref="Stopwatch"/>. These are the same in all processes of a machine.</summary>
public readonly record struct Starvation(long From, long To)
{
    public TimeSpan Length => Stopwatch.GetElapsedTime(From, To);

    /// <summary>One line for the output of a failed test, with times counted from the timestamp <paramref name="start"/>.</summary>
    public static string Describe(string process, IEnumerable<Starvation> starvations, long start)
    {
        var times = starvations
            .Where(starvation => starvation.To > start)
            .Select(starvation =>
                $"{starvation.Length.TotalSeconds:F2} s at {Stopwatch.GetElapsedTime(start, starvation.From).TotalSeconds:F2} s"
            )
            .DefaultIfEmpty("none");
        return $"Thread-pool starvation of {process}: {string.Join(", ", times)}.";
    }
}
