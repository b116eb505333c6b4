namespace DistCache.Guarding;

/// <summary>
/// A cancellation after a delay, from a guarded timer. With the framework's timer, a callback that throws ends the process, and the
/// application can register callbacks on the tokens that it gets.
/// </summary>
internal sealed class TimeLimit : CancellationTokenSource, ICancellable
{
    private readonly CancellationTokenRegistration _link;

    /// <param name="delay">When the token is cancelled. <c>CancelAfter</c> changes that time.</param>
    /// <param name="time">The clock; null for the system's.</param>
    /// <param name="linked">Cancels the token earlier.</param>
    public TimeLimit(TimeSpan delay, TimeProvider? time = null, CancellationToken linked = default)
        : base(delay, new GuardedTime(time ?? TimeProvider.System)) => _link = linked.OnCancel(this);

    protected override void Dispose(bool disposing)
    {
        _link.Dispose();
        base.Dispose(disposing);
    }

    private sealed class GuardedTime(TimeProvider time) : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            time.CreateGuardedTimer(callback, state, dueTime, period);
    }
}
