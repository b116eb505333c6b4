using DistCache.Protocol;

namespace DistCache.Simulation;

/// <summary>
/// The clocks of one life. The monotonic clock and the timers run at the speed of the node's machine, and the monotonic clock stands still
/// while the machine sleeps. The wall clock is wrong by the node's error. It also drifts, but is steered back, as NTP does.
/// </summary>
internal sealed class SimulatedTime(Simulation simulation, Life life) : TimeProvider, IEventLoop
{
    private const long Million = 1_000_000;

    /// <summary>A drifting wall clock turns back towards the true time at this distance.</summary>
    private const long LargestWanderTicks = TimeSpan.TicksPerMillisecond / 2;

    private static readonly DateTimeOffset Start = new(2026, 11, 21, 0, 0, 0, TimeSpan.Zero);

    /// <summary>No two machines were started at the same time.</summary>
    private readonly long _uptime = TimeSpan.FromDays(1 + life.Node.Number).Ticks;

    private readonly long _drift = life.Node.DriftPerMillion;

    public Life Life => life;

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    private long DriftedTicks => simulation.Now * _drift / Million;

    private TimeSpan Wander =>
        TimeSpan.FromTicks(Math.Sign(_drift) * Math.Abs((Math.Abs(DriftedTicks) % (2 * LargestWanderTicks)) - LargestWanderTicks));

    public override long GetTimestamp()
    {
        simulation.CountClockRead();
        return _uptime + simulation.Now + DriftedTicks - life.SleptTicks;
    }

    public override DateTimeOffset GetUtcNow() => TrueTime(simulation) + life.Node.ClockError + Wander;

    /// <summary>The true time until the monotonic clock shows this timestamp; zero for none, or if it has passed.</summary>
    public TimeSpan TrueTimeUntil(long? timestamp) =>
        GetTimestamp() is var now && timestamp > now ? ToTrueTime(TimeSpan.FromTicks(timestamp.Value - now)) : TimeSpan.Zero;

    /// <summary>The true time in which the monotonic clock advances by at least this duration.</summary>
    public TimeSpan ToTrueTime(TimeSpan duration) =>
        _drift == 0 || duration <= TimeSpan.Zero ? duration : (duration * ((double)Million / (Million + _drift))) + TimeSpan.FromTicks(2);

    /// <summary>By a clock that is right.</summary>
    public static DateTimeOffset TrueTime(Simulation simulation) => Start + simulation.Elapsed;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new SimulatedTimer(simulation, this, callback, state);
        timer.Change(dueTime, period);
        return timer;
    }

    /// <summary>The scheduler is hidden, so that those who await the result continue inline and not on the thread pool.</summary>
    public Task After(Task task) =>
        task.ContinueWith(static _ => { }, CancellationToken.None, TaskContinuationOptions.HideScheduler, new Scheduler(simulation, life));

    private sealed class Scheduler(Simulation simulation, Life life) : TaskScheduler
    {
        protected override void QueueTask(Task task) => simulation.Schedule(TimeSpan.Zero, life, () => TryExecuteTask(task));

        protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => false;

        protected override IEnumerable<Task> GetScheduledTasks() => [];
    }

    private sealed class SimulatedTimer(Simulation simulation, SimulatedTime time, TimerCallback callback, object? state) : ITimer
    {
        private Event? _next;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            Dispose();
            if (dueTime >= TimeSpan.Zero)
            {
                _next = simulation.Schedule(time.ToTrueTime(dueTime), time.Life, () => Fire(period));
            }

            return true;
        }

        public void Dispose()
        {
            if (_next is not null)
            {
                _next.IsCancelled = true;
            }
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        private void Fire(TimeSpan period)
        {
            if (period > TimeSpan.Zero)
            {
                Change(period, period);
            }

            callback(state);
        }
    }
}
