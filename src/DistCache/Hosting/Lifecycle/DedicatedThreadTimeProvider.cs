using DistCache.Guarding;

namespace DistCache.Hosting;

/// <summary>
/// The system's time, with a dedicated thread for each timer. For short callbacks that run many times a second: a thread-pool thread that
/// is woken for one spends twenty times as long looking for more work, and a busy pool would delay the callback.
/// </summary>
internal sealed class DedicatedThreadTimeProvider : TimeProvider
{
    /// <summary>The callback must not block, because it delays the next one.</summary>
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        new ThreadTimer(() => callback(state), dueTime, period);

    private sealed class ThreadTimer : ITimer
    {
        private readonly ManualResetEventSlim _disposed = new(initialState: false, spinCount: 0);

        public ThreadTimer(Action callback, TimeSpan dueTime, TimeSpan period) =>
            Guard.StartThread("DistCache timer", () => Run(callback, dueTime, period));

        public bool Change(TimeSpan dueTime, TimeSpan period) =>
            throw new NotSupportedException("This timer keeps the period with which it was created.");

        public void Dispose() => _disposed.Set();

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }

        private void Run(Action callback, TimeSpan dueTime, TimeSpan period)
        {
            for (var wait = dueTime; !_disposed.Wait(wait); wait = period)
            {
                callback();
            }
        }
    }
}
