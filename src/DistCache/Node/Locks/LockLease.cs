using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Guarding;
using DistCache.Protocol;
using DistCache.Routing;
using Microsoft.Extensions.Logging;

namespace DistCache.Locks;

/// <summary>
/// The lease of one held lock: when it ends, and how it is extended and renewed. A lease counts from the moment before its request was
/// sent, so it ends here before it ends at any owner. Extensions, renewals and the release run one after another: otherwise a short
/// extension could overwrite a long one on which the holder relies.
/// </summary>
internal sealed class LockLease : ILockLease
{
    /// <summary>
    /// The part of its lease on which the holder of a renewing lock relies. The rest allows for a late timer and for drift.
    /// </summary>
    private const double ReliedOn = 0.9;

    /// <summary>A lease is renewed after this part of it, which leaves time for the cluster to replace a failed leader.</summary>
    private const double RenewedAfter = 1.0 / 3;

    /// <summary>
    /// How often a contested claim is repeated after the caller's wait: enough for a withdrawal that is on its way. The entry stays locked
    /// meanwhile, so more retries would make the lock look held to other callers.
    /// </summary>
    private const int ContestedRetries = 3;

    private static readonly TimeSpan Century = TimeSpan.FromDays(36_500);
    private static readonly BackOff Retries = new(TimeSpan.FromMilliseconds(5), TimeSpan.FromMilliseconds(200));

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _lost = new();
    private readonly TurnQueue _steps = new();
    private readonly LockCalls _calls;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private readonly LockQuorum _quorum;
    private readonly LockCall _call;
    private readonly bool _outlivesProcess;

    /// <summary>Fixed for this lease. A client takes the setting from its servers, which may be replaced meanwhile.</summary>
    private readonly bool _needsQuorum;
    private readonly ITimer _end;

    // The lock's entry. Only the running step changes these fields.
    private CompareAndSetRequest _acquire;
    private EntryVersion _version;
    private bool _isVersionInDoubt;
    private TimeSpan _lease;
    private LockClaim? _claim;
    private Confirmation _lastClaim = Confirmation.Confirmed;

    // The holder relies on the lock for _duration from _start.
    private Moment _start;
    private TimeSpan _duration;

    private ITimer? _renewal;
    private bool _asksWitnesses;
    private bool _isLost;
    private bool _isReleased;

    public LockLease(
        NodeContext context,
        NodeLocks locks,
        LockCalls calls,
        LockCall call,
        CompareAndSetRequest acquire,
        EntryVersion version,
        Moment start
    )
    {
        _calls = calls;
        _call = call;
        _time = context.Time;
        _logger = context.Logger;
        _quorum = locks.Quorum;
        _outlivesProcess = locks.OutliveProcess;
        _needsQuorum = _quorum.IsNeeded;
        _acquire = acquire;
        _version = version;
        _lease = call.FirstLease;
        _start = start;
        _duration = call.FirstLease;
        Token = (long)version.Clock;
        _end = CreateTimer(WatchEnd);
        Set(_end, Left);
    }

    public long Token { get; private set; }

    /// <summary>What the holder relies on, and for how much longer; null if the lock is lost or released. For tests.</summary>
    public (ReadOnlyMemory<byte> Key, EntryVersion Version, LockClaim? Claim, TimeSpan Left)? Reliance =>
        _isLost || _isReleased ? null : (_acquire.Key, _version, _claim, Left);

    public CancellationToken Lost
    {
        get
        {
            _ = IsHeld();
            return _lost.Token;
        }
    }

    public TimeSpan WaitLeft => _call.WaitAtMost - _time.GetElapsedTime(_call.BeganAt);

    public Exception? Refusal =>
        _lastClaim switch
        {
            Confirmation.Held => null,
            Confirmation.Confirmed => new DistCacheUnavailableException(
                "The lock was free, but its lease had ended before the lock was confirmed. Try again, or use a longer lease."
            )
            {
                IsTimeOut = true,
            },
            var failure => _calls.FailureOf(failure),
        };

    private TimeSpan Left => IsEndless ? _duration : _duration - _start.AgeBy(_time);

    /// <summary>
    /// Without peers and files a lock ends with its process, so a renewing lock needs no end. Then it also survives a debugger, and a test
    /// that advances the application's clock.
    /// </summary>
    private bool IsEndless => _renewal is not null && !_outlivesProcess;

    /// <summary>The time within which a renewing lock must be renewed.</summary>
    private TimeSpan Period => _needsQuorum && _lease > LockQuorum.LongestConfirmation ? LockQuorum.LongestConfirmation : _lease;

    public async ValueTask<bool> ExtendAsync(TimeSpan lease, CancellationToken cancellationToken)
    {
        LockLimits.CheckLease(lease);
        cancellationToken.ThrowIfCancellationRequested();
        var step = _steps.RunAsync(() => ExtendInTurnAsync(lease));
        var failure = await _time.Rejoin(step.WaitAsync(cancellationToken)).ConfigureAwait(false);
        var isHeld = IsHeld();
        if (isHeld && failure is not null)
        {
            throw failure;
        }

        return isHeld;
    }

    public async ValueTask<bool> TryBeginRenewalsAsync(CacheLock handle, bool asksWitnesses, CancellationToken cancellationToken)
    {
        if (asksWitnesses && _needsQuorum && !await TryClaimAsync(cancellationToken).ConfigureAwait(false))
        {
            return false;
        }

        var weakHandle = new WeakReference<CacheLock>(handle);
        lock (_lock)
        {
            _asksWitnesses = asksWitnesses;
            _duration = ReliedOn * Period;
            _renewal = CreateTimer(new GuardedJob(() => RenewAsync(weakHandle)).Run);
            Set(_end, Left);
            Set(_renewal, (RenewedAfter * Period) - _start.AgeBy(_time));
        }

        if (IsEndless || _lease < _call.Lease)
        {
            await _steps.RunAsync(() => ExtendInTurnAsync(_call.Lease)).ConfigureAwait(false);
        }

        return IsHeld();
    }

    public async ValueTask ReleaseAsync()
    {
        bool wasLost;
        lock (_lock)
        {
            if (_isReleased)
            {
                return;
            }

            wasLost = _isLost;
            _isReleased = true;
            StopTimersLocked();
        }

        if (!wasLost)
        {
            _calls.CountEnd();
        }

        await _steps
            .RunAsync<Exception?>(async () =>
            {
                if (!await _calls.ReleaseAsync(_acquire, _version, _isVersionInDoubt, _claim).ConfigureAwait(false) && !wasLost)
                {
                    Log.LockNotReleased(_logger, Token);
                }

                return null;
            })
            .ConfigureAwait(false);
    }

    /// <summary>
    /// Asks the members to confirm this holder, until they do or the caller's wait ends. The entry stays locked meanwhile, so the caller
    /// keeps its turn.
    /// </summary>
    private async Task<bool> TryClaimAsync(CancellationToken cancellationToken)
    {
        var lateRetries = 0;
        for (var retries = 0L; IsHeld(); retries++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var confirmation = _lastClaim = await ClaimOnceAsync().ConfigureAwait(false);
            if (confirmation == Confirmation.Confirmed)
            {
                Announce();
                return true;
            }

            if (confirmation == Confirmation.Contested && WaitLeft <= TimeSpan.Zero && lateRetries < ContestedRetries)
            {
                await _time.DelayAsync(Retries.DelayAfter(lateRetries++), cancellationToken).ConfigureAwait(false);
                continue;
            }

            var isUnanswered = confirmation == Confirmation.TooFewAnswers;
            if (WaitLeft <= TimeSpan.Zero || (isUnanswered && _quorum.LacksUpgradedMembers))
            {
                return confirmation == Confirmation.Held ? false : throw _calls.FailureOf(confirmation);
            }

            var delay = Retries.DelayAfter(retries);
            if (confirmation == Confirmation.NoMajority || (isUnanswered && delay == Retries.Longest))
            {
                // This node may reach the lock's leader and too few others. A waiter on another node may do better.
                return false;
            }

            await _time.DelayAsync(delay, cancellationToken).ConfigureAwait(false);
            if (_start.AgeBy(_time) > RenewedAfter * Period)
            {
                await _steps.RunAsync(() => ExtendInTurnAsync(_lease)).ConfigureAwait(false);
            }
        }

        return false;
    }

    /// <summary>Asks the members once. A claim that too few of them confirm is withdrawn.</summary>
    private async Task<Confirmation> ClaimOnceAsync()
    {
        var claim = _quorum.NewClaim(_acquire.Key.Span);
        var confirmation = await ConfirmAsync(claim, _start, isRenewal: false).ConfigureAwait(false);
        if (confirmation == Confirmation.Confirmed)
        {
            // Another holder may have come and gone since the entry was locked. The replies have advanced the clock beyond its token,
            // and the second round advances the witnesses' clocks beyond this one.
            var token = _quorum.NewToken();
            Invariants.Assert(token > Token, "A lock's fencing token only grows.");
            Token = token;
            confirmation = await ConfirmAsync(claim, _start, isRenewal: true).ConfigureAwait(false);
        }

        if (confirmation == Confirmation.Confirmed)
        {
            _claim = claim;
            return confirmation;
        }

        _quorum.WithdrawAsync(claim).Forget();
        if (confirmation == Confirmation.Held)
        {
            confirmation = await _quorum.ExplainRefusalAsync(claim).ConfigureAwait(false);
            await _time.Yield();
        }

        return confirmation;
    }

    /// <summary>Tells the voters that the lock has a holder, unless the confirmation has come too late.</summary>
    private void Announce()
    {
        var left = (ReliedOn * Period) - _start.AgeBy(_time);
        if (_claim is { } claim && left > TimeSpan.Zero && IsHeld())
        {
            _quorum.Announce(claim, left);
        }
    }

    private async Task RenewAsync(WeakReference<CacheLock> handle)
    {
        if (!IsAlive(handle) && IsHeld())
        {
            Log.LockNotDisposed(_logger, Token);
            Lose();
            await ReleaseAsync().ConfigureAwait(false);
            return;
        }

        var failure = await _steps.RunAsync(() => ExtendInTurnAsync(_call.Lease)).ConfigureAwait(false);
        lock (_lock)
        {
            if (!_isLost && !_isReleased)
            {
                Set(_renewal!, failure is null ? (RenewedAfter * Period) - _start.AgeBy(_time) : Retries.Longest / 2);
            }
        }

        // In a method of its own, so that no variable of the waiting renewal keeps the handle alive.
        static bool IsAlive(WeakReference<CacheLock> handle) => handle.TryGetTarget(out _);
    }

    /// <summary>Returns why the lease could not be extended; null if it was, or if the lock is no longer held.</summary>
    private async Task<Exception?> ExtendInTurnAsync(TimeSpan lease)
    {
        var isRenewing = _renewal is not null;
        if (!IsHeld() || (!isRenewing && lease <= _duration - _time.GetElapsedTime(_start.Timestamp)))
        {
            return null;
        }

        if (_asksWitnesses && _quorum.NeedsMajority != (_claim?.NeedsMajority ?? false))
        {
            // Otherwise a client could renew for ever a lock of which the voters know nothing.
            Lose("the servers have changed Replication.MajorityLocks");
            return null;
        }

        // Noted before the request: if its outcome is unknown, a failed release must be retried for as long as this lease.
        lease = isRenewing && _lease > lease ? _lease : lease;
        _acquire = LockCoordinator.WithLease(_acquire, IsEndless ? Century : lease);
        var start = Moment.Now(_time);
        ChangeReply reply;
        try
        {
            reply = await ExtendEntryAsync().ConfigureAwait(false);
        }
        catch (ObjectDisposedException)
        {
            Lose("the cache is disposed");
            return null;
        }

        if (reply.Outcome == ChangeOutcome.NotExpected)
        {
            Lose("it is gone or has another holder");
            return null;
        }

        if (reply.Outcome != ChangeOutcome.Changed)
        {
            return _calls.FailureOf("extension of the lock", reply);
        }

        (_version, _lease) = (reply.Version, lease);
        if (_claim is { } claim && IsHeld())
        {
            var confirmation = await ConfirmAsync(claim, start, isRenewal: true).ConfigureAwait(false);
            if (confirmation == Confirmation.Held)
            {
                Lose("the voters that confirmed it are gone");
                return null;
            }

            if (confirmation != Confirmation.Confirmed)
            {
                return _calls.FailureOf(confirmation);
            }
        }

        RelyOn(start, isRenewing ? ReliedOn * Period : lease);
        Announce();
        return null;
    }

    /// <summary>
    /// After a split brain a renewing lock may have two holders, and the entry of either may survive. The later holder takes the entry
    /// back, because the protected resource has seen its token, and would refuse the earlier holder for as long as that one renews.
    /// </summary>
    private async Task<ChangeReply> ExtendEntryAsync()
    {
        var reply = await _calls.ExtendAsync(_acquire, _version).ConfigureAwait(false);
        var takesBack = _renewal is not null && !_needsQuorum;
        if (
            reply.Outcome == ChangeOutcome.NotExpected
            && await _calls.FindReplaceableAsync(_acquire, takesBack).ConfigureAwait(false) is { } found
            && IsHeld()
        )
        {
            reply = await _calls.ExtendAsync(_acquire, found).ConfigureAwait(false);
        }

        _isVersionInDoubt |= reply.Outcome == ChangeOutcome.Unknown;
        return reply;
    }

    private async Task<Confirmation> ConfirmAsync(LockClaim claim, Moment start, bool isRenewal)
    {
        // Only the monotonic clock counts here: a wall clock that jumps forward and back must not shorten the records.
        var duration = (ReliedOn * Period) - _time.GetElapsedTime(start.Timestamp);
        var confirmation = await _quorum
            .ConfirmAsync(claim, duration > TimeSpan.Zero ? duration : TimeSpan.Zero, isRenewal)
            .ConfigureAwait(false);
        await _time.Yield();
        return confirmation;
    }

    /// <summary>Moves the end of the lease, unless the lease has ended meanwhile: another holder may have had the lock since.</summary>
    private void RelyOn(Moment start, TimeSpan duration)
    {
        lock (_lock)
        {
            if (!_isLost && !_isReleased && Left > TimeSpan.Zero)
            {
                Invariants.Assert(
                    start.Timestamp >= _start.Timestamp,
                    "The extensions of a lock take effect in the order of their requests."
                );
                Invariants.Assert(duration <= _lease, "A holder relies on its lock for no longer than the owners keep it.");
                (_start, _duration) = (start, duration);
                Set(_end, Left);
            }
        }
    }

    /// <summary>Whether the holder may still rely on the lock. Cancels <see cref="Lost"/> if the lease has ended.</summary>
    private bool IsHeld()
    {
        lock (_lock)
        {
            if (!_isLost && Left > TimeSpan.Zero)
            {
                return !_isReleased;
            }
        }

        Lose("it could not be renewed in time");
        return false;
    }

    private void WatchEnd()
    {
        if (IsHeld())
        {
            lock (_lock)
            {
                // The timer was early, or the lease has been extended. A disposed timer ignores this.
                Set(_end, Left);
            }
        }
    }

    /// <param name="reason">Why a renewing lock was lost, for the log; null to log nothing.</param>
    private void Lose(string? reason = null)
    {
        bool wasHeld;
        lock (_lock)
        {
            wasHeld = !_isLost && !_isReleased;
            _isLost = true;
            StopTimersLocked();
        }

        if (wasHeld)
        {
            _calls.CountEnd();
        }

        CancelLostAsync().Forget();
        if (wasHeld && _renewal is not null && reason is not null)
        {
            Log.LockLost(_logger, Token, reason);
        }
    }

    /// <summary>The token is cancelled at once. Its callbacks run on another thread, because they may wait for the release.</summary>
    private async Task CancelLostAsync()
    {
        try
        {
            await _time.CancelAsync(_lost).ConfigureAwait(false);
        }
        catch (AggregateException exception)
        {
            Log.LostCallbackFailed(_logger, exception);
        }
    }

    private void StopTimersLocked()
    {
        _end.Dispose();
        _renewal?.Dispose();
    }

    /// <summary>The timer does not keep the caller's execution context, which may refer to the handle or to a finished request.</summary>
    private ITimer CreateTimer(Action tick) => _time.CreateDetachedTimer(static tick => ((Action)tick!)(), tick);

    private static void Set(ITimer timer, TimeSpan due) =>
        timer.Change(TimeSpan.FromMilliseconds(Math.Max(0, Math.Ceiling(due.TotalMilliseconds))), Timeout.InfiniteTimeSpan);
}
