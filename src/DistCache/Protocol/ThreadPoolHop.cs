namespace DistCache.Protocol;

/// <summary>
/// Runs an action on another thread, by means of a timer that is due at once. Use it for application code, which may block, when the
/// current thread must not block. The simulation runs the timer as its next event, which a direct use of the thread pool would not allow.
/// </summary>
internal static class ThreadPoolHop
{
    public static void Run(TimeProvider time, Action action)
    {
        ITimer? hop = null;
        hop = time.CreateTimer(
            _ =>
            {
                hop?.Dispose();
                action();
            },
            null,
            Timeout.InfiniteTimeSpan,
            Timeout.InfiniteTimeSpan
        );
        hop.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
    }
}
