using System.Diagnostics;
using DistCache.Guarding;
using DistCache.Locks;

namespace DistCache.Hosting;

/// <summary>Why an exit has stopped waiting for its nodes.</summary>
internal enum ExitObstacle
{
    LostLock,
    BlockedPool,
    NoProgress,
    ShutdownTimeout,
}

/// <summary>
/// Decides how long the exiting thread waits. It needs neither a timer nor the thread pool. Every wait ends before the lease of a lost
/// lock, because the application's threads run until the process ends. Not thread-safe.
/// </summary>
internal sealed class ExitWatch(LostLocks lostLocks)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);

    /// <summary>A longer gap between two polls is a pause of the whole process, which says nothing about the peers or the pool.</summary>
    private static readonly TimeSpan MaximumGap = TimeSpan.FromSeconds(1);

    /// <summary>A pool whose threads are blocked adds one or two each second, so a short queue moves again within this time.</summary>
    private static readonly TimeSpan MaximumPoolDelay = TimeSpan.FromSeconds(3);

    /// <summary>The process gets half of the rest of a lease to end after the last wait, but at most this time.</summary>
    private static readonly TimeSpan MaximumEndTime = TimeSpan.FromSeconds(1);

    /// <summary>The steps after the handoff get half of the time before the last wait ends, but at most this time.</summary>
    private static readonly TimeSpan MaximumWrapUpTime = TimeSpan.FromMilliseconds(500);

    /// <summary>No process ends faster, so a lease with less time left counts as over.</summary>
    private static readonly TimeSpan MinimumEndTime = TimeSpan.FromMilliseconds(50);

    /// <summary>If the lease is over already, the steps after the handoff still get this time, so that the log is synced.</summary>
    private static readonly TimeSpan OverdueTime = TimeSpan.FromSeconds(1);

    private readonly Stopwatch _clock = Stopwatch.StartNew();

    // Lost locks bring these times forward. They stay if the lock is disposed during the exit, because other threads may still work.
    private TimeSpan _giveUpAt = TimeSpan.MaxValue;
    private TimeSpan _endAt = TimeSpan.MaxValue;
    private TimeSpan? _lastLeaseEnd;

    /// <summary>Waits while <paramref name="readProgress"/> keeps changing. Returns null if the work has ended.</summary>
    public ExitObstacle? Wait(Task work, TimeSpan timeout, Func<long> readProgress)
    {
        var limit = _clock.Elapsed + timeout;
        var (progress, idle, poolDelay) = (0L, TimeSpan.Zero, TimeSpan.Zero);
        var probe = Task.CompletedTask;
        for (var polledAt = _clock.Elapsed; !work.IsCompleted; )
        {
            FollowLostLocks();
            var (now, latest) = (_clock.Elapsed, readProgress());
            var gap = Min(now - polledAt, MaximumGap);
            (polledAt, progress, idle) = (now, latest, latest == progress ? idle + gap : TimeSpan.Zero);
            (probe, poolDelay) = probe.IsCompleted ? (ProbePool(), TimeSpan.Zero) : (probe, poolDelay + gap);
            ExitObstacle? obstacle =
                now >= _giveUpAt ? ExitObstacle.LostLock
                : Min(idle, poolDelay) >= MaximumPoolDelay ? ExitObstacle.BlockedPool
                : idle >= ClusterOptions.DefaultLeaveTimeout ? ExitObstacle.NoProgress
                : now >= limit ? ExitObstacle.ShutdownTimeout
                : null;
            if (obstacle is not null)
            {
                return obstacle;
            }

            Task.WaitAny([work], PollInterval);
        }

        return null;
    }

    public void WaitAtMost(TimeSpan limit, Task work)
    {
        FollowLostLocks();
        for (var end = _clock.Elapsed + limit; !work.IsCompleted && _clock.Elapsed < Min(end, _endAt); FollowLostLocks())
        {
            Task.WaitAny([work], PollInterval);
        }
    }

    /// <summary>Like <see cref="WaitAtMost"/>, but leaves time for a warning.</summary>
    public void WaitBeforeWarning(TimeSpan limit, Task work)
    {
        FollowLostLocks();
        WaitAtMost(Min(limit, _endAt - _clock.Elapsed - (2 * PollInterval)), work);
    }

    public void Sleep(TimeSpan time) => WaitAtMost(time, new TaskCompletionSource().Task);

    /// <summary>The application's exit handlers have run meanwhile, and may have outlasted the leases.</summary>
    public void Resume() => _endAt = _lastLeaseEnd < _clock.Elapsed ? _clock.Elapsed + OverdueTime : _endAt;

    private static TimeSpan Min(TimeSpan one, TimeSpan other) => one < other ? one : other;

    private static Task ProbePool()
    {
        var hasRun = new TaskCompletionSource();
        Guard.Queue(static hasRun => hasRun.SetResult(), hasRun);
        return hasRun.Task;
    }

    private void FollowLostLocks()
    {
        var now = _clock.Elapsed;
        foreach (var left in lostLocks.FindLeasesLeft())
        {
            var isOver = left < MinimumEndTime;
            var usable = isOver ? OverdueTime : left - Min(left / 2, MaximumEndTime);
            _endAt = Min(_endAt, now + usable);
            _giveUpAt = Min(_giveUpAt, isOver ? now : now + usable - Min(usable / 2, MaximumWrapUpTime));
            _lastLeaseEnd = _lastLeaseEnd > now + left ? _lastLeaseEnd : now + left;
        }
    }
}
