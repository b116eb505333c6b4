using System.Collections.Concurrent;
using System.Diagnostics;

namespace DistCache.Benchmarks.Fault.Deploy;

/// <summary>What the callers of one instance saw. The versions are the last acknowledged ones, by the number of the entry.</summary>
internal sealed record CallsResult(float[] GetMilliseconds, int Misses, int Failures, Dictionary<int, int> Versions);

/// <summary>The callers of one instance, in an open loop. A latency counts from when the call was due, so a stall hides nothing.</summary>
internal sealed class DeployCalls
{
    private readonly DeployEntries _entries;
    private readonly DeploySetup _setup;
    private readonly int _instance;
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly ConcurrentQueue<float> _getMilliseconds = [];
    private readonly ConcurrentDictionary<int, int> _versions = [];
    private readonly ConcurrentDictionary<int, bool> _writing = [];
    private readonly Task _running;
    private volatile bool _isStopped;
    private int _lastVersion;
    private int _misses;
    private int _failures;

    public DeployCalls(DeployEntries entries, DeploySetup setup, int instance, int getsPerSecond, int writesPerSecond)
    {
        (_entries, _setup, _instance) = (entries, setup, instance);
        _running = Task.WhenAll(StartAsync(getsPerSecond, GetAsync), StartAsync(writesPerSecond, _ => WriteAsync()));
    }

    public async Task<CallsResult> StopAsync()
    {
        _isStopped = true;
        await _running;
        return new([.. _getMilliseconds], _misses, _failures, new(_versions));
    }

    private Task StartAsync(int perSecond, Func<TimeSpan, Task> call) =>
        Task.Factory.StartNew(() => Task.WhenAll(Pace(perSecond, call)), TaskCreationOptions.LongRunning).Unwrap();

    private List<Task> Pace(int perSecond, Func<TimeSpan, Task> call)
    {
        List<Task> calls = [];
        while (perSecond > 0 && !_isStopped)
        {
            var due = TimeSpan.FromSeconds((calls.Count + 1.0) / perSecond);
            Thread.Sleep(Math.Max(0, (int)(due - _clock.Elapsed).TotalMilliseconds));

            // The sleep is rounded down, so a call may begin before it is due.
            var start = TimeSpan.FromTicks(Math.Min(due.Ticks, _clock.Elapsed.Ticks));
            calls.Add(Task.Run(() => call(start)));
        }

        return calls;
    }

    private async Task GetAsync(TimeSpan start)
    {
        try
        {
            if (await _entries.ReadVersionAsync(Random.Shared.Next(_setup.Keys)) is null)
            {
                Interlocked.Increment(ref _misses);
            }
        }
        catch (DistCacheUnavailableException)
        {
            Interlocked.Increment(ref _failures);
        }

        _getMilliseconds.Enqueue((float)(_clock.Elapsed - start).TotalMilliseconds);
    }

    /// <summary>Each entry has one writing instance and one write at a time, so its versions have a known order.</summary>
    private async Task WriteAsync()
    {
        var instances = 2 * _setup.Nodes;
        var number = (Random.Shared.Next(_setup.Keys / instances) * instances) + _instance;
        if (!_writing.TryAdd(number, true))
        {
            return;
        }

        try
        {
            var version = Interlocked.Increment(ref _lastVersion);
            await _entries.WriteAsync(number, version);
            _versions[number] = version;
        }
        catch (DistCacheUnavailableException)
        {
            Interlocked.Increment(ref _failures);
        }

        _writing.TryRemove(number, out _);
    }
}
