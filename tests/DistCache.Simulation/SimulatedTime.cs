using DistCache.Protocol;

namespace DistCache.Simulation;

/// <summary>The clock of one life: monotonic time is the simulation's, without what its machine slept; the wall clock is wrong by what the node's is.</summary>
internal sealed class SimulatedTime(Simulation simulation, Life life) : TimeProvider, IEventLoop
{
    private static readonly DateTimeOffset Start = new(2026, 11, 21, 0, 0, 0, TimeSpan.Zero);

    /// <summary>No two machines were started at the same time.</summary>
    private readonly long _uptime = TimeSpan.FromDays(1 + life.Node.Number).Ticks;

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    public override long GetTimestamp()
    {
        simulation.CountClockRead();
        return _uptime + simulation.Now - life.SleptTicks;
    }

    public override DateTimeOffset GetUtcNow() => TrueTime(simulation) + life.Node.ClockError;

    /// <summary>By a clock that is right.</summary>
    public static DateTimeOffset TrueTime(Simulation simulation) => Start + simulation.Elapsed;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new SimulatedTimer(simulation, life, callback, state);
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

    private sealed class SimulatedTimer(Simulation simulation, Life life, TimerCallback callback, object? state) : ITimer
    {
        private Event? _next;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            Dispose();
            if (dueTime >= TimeSpan.Zero)
            {
                _next = simulation.Schedule(dueTime, life, () => Fire(period));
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
