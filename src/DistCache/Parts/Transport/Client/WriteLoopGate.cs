using DistCache.Guarding;

namespace DistCache.Transport;

/// <summary>
/// Lets the HTTP/2 client send many frames in one turn of the thread pool. The client's write loop goes to sleep after each frame of
/// 16 KiB, and wakes at the end of the pool's queue. If work items wait 80 ms there, a connection carries only 200 KiB a second.
/// <para>
/// So the loop's write to the connection sends its bytes at once, but completes only when <see cref="RequestStream"/> has queued the next
/// frame. If no frame follows, the write completes in the next turn of the pool, which is when a sleeping loop would wake at the earliest.
/// </para>
/// </summary>
internal sealed class WriteLoopGate
{
    private readonly GuardedJob _job;
    private TaskCompletionSource? _opened;
    private bool _isScheduled;

    public WriteLoopGate() => _job = new(TakeTurn);

    /// <summary>Completes when the write has completed and the gate has opened.</summary>
    public async ValueTask PassAsync(ValueTask write)
    {
        var opened = new TaskCompletionSource();
        Volatile.Write(ref _opened, opened);
        if (!Interlocked.Exchange(ref _isScheduled, true))
        {
            _job.Queue();
        }

        await write.ConfigureAwait(false);
        await opened.Task.ConfigureAwait(false);
    }

    /// <summary>Continues a waiting write loop on this thread.</summary>
    public void Open() => Interlocked.Exchange(ref _opened, null)?.SetResult();

    private void TakeTurn()
    {
        // Clear the flag first. A write that this turn misses then schedules the next turn.
        Interlocked.Exchange(ref _isScheduled, false);
        Open();
    }
}
