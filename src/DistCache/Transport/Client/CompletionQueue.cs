using System.Collections.Concurrent;
using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// Where calls continue when they have ended: the one place of the transport that runs an application's code, and the one change of thread of a
/// request. A reader that has no more to read drains the queue itself, after its next read has begun, so that nothing waits for it;
/// any other thread has the thread pool do it.
/// <para>
/// A caller that blocks delays no other: as long as more calls wait there is a helper in the pool, queued or at work. While one is queued,
/// requests that drained calls send are written together when the drain, or that helper, gets to it: 32 callers that wake up together
/// ask together.
/// </para>
/// </summary>
internal sealed class CompletionQueue : IThreadPoolWorkItem
{
    /// <summary>This thread is draining.</summary>
    [ThreadStatic]
    private static bool _isDraining;

    /// <summary>This thread handles requests that came together, which blocks nowhere.</summary>
    [ThreadStatic]
    private static bool _isHandling;

    private readonly ConcurrentQueue<PeerCall> _ended = new();
    private readonly ConcurrentQueue<BatchWriter> _deferred = new();
    private int _helper;

    private bool HasQueuedHelper => Volatile.Read(ref _helper) != 0;

    /// <summary>Takes a call that has ended; the queue must be drained after it.</summary>
    public void Add(PeerCall call) => _ended.Enqueue(call);

    /// <summary>Ends a call with a fault or an exception. It continues in the thread pool.</summary>
    public void Fail(PeerCall call, object failure)
    {
        call.SetResult(failure);
        Add(call);
        Schedule();
    }

    /// <summary>Has the thread pool drain.</summary>
    public void Schedule()
    {
        if (!_ended.IsEmpty && Interlocked.Exchange(ref _helper, 1) == 0)
        {
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }
    }

    void IThreadPoolWorkItem.Execute()
    {
        // In this order: a thread that defers a write looks for the helper after it did.
        Interlocked.Exchange(ref _helper, 0);
        WakeDeferred();
        Drain();
    }

    /// <summary>Lets calls continue, here, until no more wait. Not for a thread that anything else waits for.</summary>
    public void Drain()
    {
        var isOutermost = !_isDraining;
        _isDraining = true;
        while (_ended.TryDequeue(out var call))
        {
            Schedule();
            call.Complete();
        }

        _isDraining = !isOutermost;
        WakeDeferred();
    }

    /// <summary>Until <see cref="EndHandling"/> on the same thread, what is sent is put off: for requests that came together.</summary>
    public static void BeginHandling() => _isHandling = true;

    public void EndHandling()
    {
        _isHandling = false;
        WakeDeferred();
    }

    /// <summary>Wakes the writer, now or when a helper that is sure to come gets to it.</summary>
    public void Wake(BatchWriter writer)
    {
        if (!_isHandling && !(_isDraining && HasQueuedHelper))
        {
            writer.Wake();
            return;
        }

        if (writer.TryDefer())
        {
            _deferred.Enqueue(writer);
        }

        // The helper may have begun in between, and not seen this one.
        if (!_isHandling && !HasQueuedHelper)
        {
            WakeDeferred();
        }
    }

    private void WakeDeferred()
    {
        while (_deferred.TryDequeue(out var writer))
        {
            writer.WakeDeferred();
        }
    }
}
