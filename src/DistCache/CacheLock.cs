namespace DistCache;

/// <summary>A lock that this caller holds until it disposes it, or until the lease ends.</summary>
public sealed class CacheLock : IAsyncDisposable
{
    private readonly CancellationTokenSource _lost = new();
    private readonly TimeProvider _time;
    private readonly TimeSpan _lease;
    private readonly long _startedAt;
    private readonly DateTimeOffset _startedOn;
    private readonly Func<ValueTask> _release;
    private readonly ITimer _end;
    private Action? _ended;
    private int _isReleased;

    // startedAt and startedOn are both taken before the lock is requested. The wall clock (startedOn) also counts the time for which the
    // machine was suspended. "ended" is called once, at the release or at the end of the lease.
    internal CacheLock(
        long token,
        TimeSpan lease,
        long startedAt,
        DateTimeOffset startedOn,
        TimeProvider time,
        Func<ValueTask> release,
        Action ended
    )
    {
        (Token, _lease, _startedAt, _startedOn, _time, _release, _ended) = (token, lease, startedAt, startedOn, time, release, ended);
        var left = lease - time.GetElapsedTime(startedAt);
        _end = time.CreateTimer(
            static self => ((CacheLock)self!).EndLease(),
            this,
            left > TimeSpan.Zero ? left : TimeSpan.Zero,
            Timeout.InfiniteTimeSpan
        );
    }

    /// <summary>
    /// The fencing token: a number that is higher than that of each earlier holder, and differs between holders on the two sides of a
    /// network partition. Send the token with each write to the protected resource, and let the resource refuse a token that is lower than
    /// one it has seen. Then a holder whose lease has ended does no harm.
    /// </summary>
    public long Token { get; }

    /// <summary>
    /// Cancelled when the lease has ended, because another caller may hold the lock from then on. A process that was paused for longer than
    /// the lease finds it cancelled when it goes on.
    /// </summary>
    public CancellationToken Lost
    {
        get
        {
            if (_time.GetElapsedTime(_startedAt) >= _lease || _time.GetUtcNow() - _startedOn >= _lease)
            {
                _lost.Cancel();
            }

            return _lost.Token;
        }
    }

    /// <summary>Releases the lock. If no owner can be reached, this node keeps trying in the background until the lease ends.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isReleased, 1) == 0)
        {
            await _end.DisposeAsync().ConfigureAwait(false);
            Interlocked.Exchange(ref _ended, null)?.Invoke();
            await _release().ConfigureAwait(false);
        }
    }

    private void EndLease()
    {
        Interlocked.Exchange(ref _ended, null)?.Invoke();
        _lost.Cancel();
    }
}
