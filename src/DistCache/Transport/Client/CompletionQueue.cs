using System.Collections.Concurrent;
using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// Runs the continuations of completed calls. This is the only place where the transport runs application code, and the only thread switch
/// of a request. A stream's reader with nothing left to read drains the queue itself, after it has started its next read, so that nothing
/// waits for its thread. Any other thread leaves the draining to the thread pool.
/// <para>
/// A continuation that blocks delays no other call: while more calls wait, a helper work item is queued or running in the thread pool.
/// While a helper is queued, requests that the continuations send are held back until the drain ends or the helper starts. So 32 callers
/// that wake up together send their next requests in one batch.
/// </para>
/// </summary>
internal sealed class CompletionQueue : IThreadPoolWorkItem
{
    /// <summary>True while this thread is draining the queue.</summary>
    [ThreadStatic]
    private static bool _isDraining;

    /// <summary>True while this thread handles a batch of incoming requests, which never blocks.</summary>
    [ThreadStatic]
    private static bool _isHandling;

    private readonly ConcurrentQueue<PeerCall> _ended = new();
    private readonly ConcurrentQueue<BatchWriter> _deferred = new();
    private int _helper;

    private bool HasQueuedHelper => Volatile.Read(ref _helper) != 0;

    /// <summary>Queues a completed call. The caller must then call <c>Drain</c> or <c>Schedule</c>.</summary>
    public void Add(PeerCall call) => _ended.Enqueue(call);

    /// <summary>Completes a call with a fault or an exception. Its continuation runs in the thread pool.</summary>
    public void Fail(PeerCall call, object failure)
    {
        call.SetResult(failure);
        Add(call);
        Schedule();
    }

    /// <summary>Queues a helper in the thread pool to drain the queue, unless the queue is empty or a helper is queued already.</summary>
    public void Schedule()
    {
        if (!_ended.IsEmpty && Interlocked.Exchange(ref _helper, 1) == 0)
        {
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }
    }

    void IThreadPoolWorkItem.Execute()
    {
        // The order matters: clear the flag, then wake the writers. Wake defers its writer first and checks the flag afterwards, so one of
        // the two threads wakes the writer.
        Interlocked.Exchange(ref _helper, 0);
        WakeDeferred();
        Drain();
    }

    /// <summary>
    /// Runs continuations on this thread until the queue is empty. Must not be called on a thread that other work waits for.
    /// </summary>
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

    /// <summary>
    /// Defers what this thread sends until it calls <see cref="EndHandling"/>, so that the messages caused by one batch of requests are
    /// sent together.
    /// </summary>
    public static void BeginHandling() => _isHandling = true;

    public void EndHandling()
    {
        _isHandling = false;
        WakeDeferred();
    }

    /// <summary>Wakes the writer now, or defers the wake-up if <c>EndHandling</c> or a queued helper is certain to do it.</summary>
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

        // The helper may have started in the meantime and missed this writer.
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
