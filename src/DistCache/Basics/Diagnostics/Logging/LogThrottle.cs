namespace DistCache.Diagnostics;

/// <summary>Limits how often a line is logged, so that an outage does not fill the log.</summary>
/// <param name="interval">The shortest time between two lines.</param>
/// <param name="time">The clock.</param>
internal sealed class LogThrottle(TimeSpan interval, TimeProvider time)
{
    private long _passedAt;

    /// <summary>True for the first caller, and again for the first one after each interval.</summary>
    public bool TryPass()
    {
        var now = time.GetTimestamp();
        var last = Interlocked.Read(ref _passedAt);
        return (last == 0 || time.GetElapsedTime(last, now) >= interval) && Interlocked.CompareExchange(ref _passedAt, now, last) == last;
    }
}
