namespace DistCache.Guarding;

/// <summary>
/// The system's time, with periodic timers that fire together. A thread-pool thread that is woken for a short round spends far longer
/// looking for more work. So the cost of an idle node depends on the number of wake-ups, and hardly on the number of rounds.
/// </summary>
internal sealed class TimerGrid : TimeProvider
{
    /// <summary>A timer whose period is a multiple of this time joins the grid. Its first call comes up to this much later.</summary>
    public static readonly TimeSpan Step = TimeSpan.FromMilliseconds(250);

    private static readonly TimerGrid Shared = new();

    /// <summary>The timers of .NET count in this clock, and keep their phase in it. Each process has its own origin.</summary>
    private readonly long _origin = Environment.TickCount64;

    private TimeSpan SinceLastStep => TimeSpan.FromMilliseconds((Environment.TickCount64 - _origin) % (long)Step.TotalMilliseconds);

    /// <summary>The grid for the system's clock. Any other clock is returned as it is.</summary>
    public static TimeProvider For(TimeProvider time) => time == System ? Shared : time;

    /// <summary>Lengthens a delay on the system's clock, so that it ends on the grid.</summary>
    public static TimeSpan RoundUp(TimeSpan delay) => delay + Step - TimeSpan.FromTicks((Shared.SinceLastStep + delay).Ticks % Step.Ticks);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var joins = period > TimeSpan.Zero && dueTime == period && period.Ticks % Step.Ticks == 0;
        return base.CreateTimer(callback, state, joins ? RoundUp(dueTime) : dueTime, period);
    }
}
