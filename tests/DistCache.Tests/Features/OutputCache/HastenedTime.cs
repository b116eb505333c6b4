using System.Collections.Concurrent;

namespace DistCache.Tests.OutputCache;

/// <summary>
/// The system's time, in which a test can end the waits of one length at once. With a short real wait instead, a stall of the process would
/// also end the steps before it.
/// </summary>
internal sealed class HastenedTime(TimeSpan length) : TimeProvider
{
    private readonly ConcurrentQueue<ITimer> _timers = new();

    public void EndWaits()
    {
        while (_timers.TryDequeue(out var timer))
        {
            timer.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
        }
    }

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = base.CreateTimer(callback, state, dueTime, period);
        if (dueTime == length)
        {
            _timers.Enqueue(timer);
        }

        return timer;
    }
}
