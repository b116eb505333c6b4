using System.Collections.Concurrent;
using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Messaging;

/// <summary>
/// Runs the callbacks of subscribers on the thread pool. Only one work item is queued, however many callbacks wait (a million, after a
/// loss), so that requests do not wait behind the callbacks. The next work item is queued before a callback begins, so that a blocking
/// callback delays no other callback.
/// </summary>
internal sealed class CallbackQueue(TimeProvider time)
{
    /// <summary>After this time a thread goes back to the pool's other work.</summary>
    private static readonly TimeSpan Turn = TimeSpan.FromMilliseconds(2);

    private readonly ConcurrentQueue<Action> _waiting = new();
    private bool _isScheduled;

    private GuardedJob Start => field ??= new(Hop);

    /// <summary>The callback must not throw.</summary>
    public void Add(Action callback)
    {
        _waiting.Enqueue(callback);
        Schedule();
    }

    private void Schedule()
    {
        var start = Start;
        if (_waiting.IsEmpty || Interlocked.Exchange(ref _isScheduled, true))
        {
            return;
        }

        start.Run();
    }

    private void Hop()
    {
        // The subscriber's code does not belong to the caller who publishes.
        using (Guard.DetachFromCaller())
        {
            ThreadPoolHop.Run(time, Run);
        }
    }

    private void Run()
    {
        Interlocked.Exchange(ref _isScheduled, false);
        var startedAt = time.GetTimestamp();
        var context = ExecutionContext.Capture();
        while (_waiting.TryDequeue(out var callback))
        {
            Schedule();
            callback();
            if (time.GetElapsedTime(startedAt) >= Turn)
            {
                return;
            }

            // Do not leak one subscriber's AsyncLocal values to the next subscriber.
            if (context is not null)
            {
                ExecutionContext.Restore(context);
            }
        }
    }
}
