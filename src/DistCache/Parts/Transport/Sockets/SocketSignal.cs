using System.Threading.Tasks.Sources;
using DistCache.Guarding;

namespace DistCache.Transport;

/// <summary>
/// An event for one waiter at a time, which resets itself and allocates nothing. A wait may end without cause, so the waiter must check
/// its socket and its token, and wait again.
/// </summary>
internal sealed class SocketSignal : IValueTaskSource, ICancellable
{
    private const int Clear = 0;
    private const int IsSet = 1;
    private const int HasWaiter = 2;

    private ManualResetValueTaskSourceCore<bool> _core;
    private int _state;

    public ValueTask WaitAsync()
    {
        _core.Reset();
        if (Interlocked.CompareExchange(ref _state, HasWaiter, Clear) == Clear)
        {
            return new(this, _core.Version);
        }

        Interlocked.Exchange(ref _state, Clear);
        return default;
    }

    /// <param name="runsInline">The waiter continues on this thread, instead of the thread pool.</param>
    public void Set(bool runsInline)
    {
        while (true)
        {
            var state = Volatile.Read(ref _state);
            if (Interlocked.CompareExchange(ref _state, state == HasWaiter ? Clear : IsSet, state) != state)
            {
                continue;
            }

            if (state == HasWaiter)
            {
                _core.RunContinuationsAsynchronously = !runsInline;
                _core.SetResult(true);
            }

            return;
        }
    }

    void ICancellable.Cancel() => Set(runsInline: false);

    void IValueTaskSource.GetResult(short token) => _core.GetResult(token);

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _core.OnCompleted(continuation, state, token, flags);
}
