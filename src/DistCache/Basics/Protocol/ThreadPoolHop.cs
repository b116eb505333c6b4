using DistCache.Guarding;

namespace DistCache.Protocol;

/// <summary>
/// Runs an action on another thread. Use it for application code, which may block, when the current thread must not block. With any clock
/// but the system's it uses a timer that is due at once, which the simulation runs as its next event.
/// </summary>
internal static class ThreadPoolHop
{
    public static void Run(TimeProvider time, Action action)
    {
#pragma warning disable RS0030 // With the system's clock the timer would only be a detour through the timer thread.
        if (time == TimeProvider.System)
        {
            Guard.Queue(static action => action(), action, flowsContext: true);
            return;
        }
#pragma warning restore RS0030

        ITimer? hop = null;
        hop = time.CreateGuardedTimer(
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
