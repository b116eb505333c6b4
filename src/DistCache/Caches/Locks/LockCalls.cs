using DistCache.Diagnostics;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Replication;

namespace DistCache.Caches;

/// <summary>Acquires, extends and releases the locks of one <see cref="VersionedCache"/>, and records these operations.</summary>
/// <param name="engine">The node.</param>
/// <param name="observer">Records each request to a leader. The time that a caller waits for its turn is no part of an operation.</param>
/// <param name="countLocks">Gets 1 when a lock is acquired, and -1 when it ends.</param>
internal sealed class LockCalls(CacheEngine engine, OperationObserver observer, Action<int> countLocks)
{
    private readonly TimeProvider _time = engine.Seams.LifetimeTime;

    public CacheEngine Engine => engine;

    /// <summary>
    /// False for the locks of database writes and Redis commands. Their callers have not chosen the wait, so they fail as quickly as any
    /// other operation.
    /// </summary>
    private bool WaitersOutlastFailures => observer.Use != CacheUse.Internal;

    /// <summary>See <see cref="IDistCache.TryLockAsync"/>. The arguments are checked.</summary>
    public async ValueTask<CacheLock?> TryLockAsync(byte[] key, TimeSpan lease, TimeSpan waitAtMost, CancellationToken cancellationToken)
    {
        var beganAt = _time.GetTimestamp();
        await engine.Gate.WaitToWriteAsync(cancellationToken).ConfigureAwait(false);
        var waiters = engine.LockWaiters;
        var waiter = waitAtMost > TimeSpan.Zero ? waiters.Join(key, beganAt, waitAtMost, cancellationToken) : null;
        var (reply, hasWaited) = (default(ChangeReply), false);
        try
        {
            while (waiter is null || await waiters.WaitForTurnAsync(waiter).ConfigureAwait(false))
            {
                // Each attempt has its own id, because a failed attempt is released in the background.
                var request = engine.Locks.NewAcquire(key, lease, waiter);
                var start = Moment.Now(_time);
                var attempt = ObserveAsync(Operation.Lock, key, () => engine.Locks.AcquireAsync(request, cancellationToken));
                hasWaited |= !attempt.IsCompleted;
                reply = await attempt.ConfigureAwait(false);
                if (waiter is not null)
                {
                    waiters.Report(waiter, reply, failureEndsAll: !WaitersOutlastFailures || engine.Locks.IsFinal(reply));
                }

                if (reply.Outcome == ChangeOutcome.Changed)
                {
                    countLocks(1);
                    return new CacheLock(new LockLease(this, request, reply.Version, start, lease) { Wait = (beganAt, waitAtMost) });
                }

                if (waiter is null || waiters.LeftOf(waiter) <= TimeSpan.Zero)
                {
                    return reply.Outcome == ChangeOutcome.NotExpected ? null : throw FailureOf(Operation.Lock, reply);
                }
            }

            return waiter.Failure is { } failure ? throw FailureOf(Operation.Lock, failure) : null;
        }
        finally
        {
            if (waiter is not null)
            {
                waiters.Leave(waiter, hasLock: reply?.Outcome == ChangeOutcome.Changed);
            }

            // Leave the thread that leads the key or releases the lock, which the caller's code might block.
            if (hasWaited || waiter is { HasSlept: true })
            {
                await _time.Yield();
            }
        }
    }

    /// <summary>Gives a held lock the lease that <paramref name="acquire"/> names.</summary>
    public async ValueTask<ChangeReply> ExtendAsync(CompareAndSetRequest acquire, EntryVersion version) =>
        await EngineEntries
            .LeaveLeaderAsync(ObserveAsync(Operation.ExtendLock, acquire.Key, () => engine.Locks.ExtendAsync(acquire, version)), _time)
            .ConfigureAwait(false);

    /// <summary>
    /// Finds out whether a lock has a holder from before this one, which happens when a split brain heals. Returns the version of that
    /// holder's entry, or null.
    /// </summary>
    public async ValueTask<EntryVersion?> FindEarlierHolderAsync(CompareAndSetRequest acquire)
    {
        var read = await engine
            .Entries.ReadAsync(acquire.Key, new ReadMode { WithValue = true, IsPassive = true }, default)
            .ConfigureAwait(false);
        await _time.Yield();

        // A call makes its id before it gets the lock, so the id of the next holder can be older than ours by up to one time-out.
        var before = HybridClock.Subtract(LockId.ClockOf(acquire.Value.Span)!.Value, 2 * engine.Options.Replication.Timeout);
        return read.IsHit && LockId.ClockOf(read.Value.Span) < before ? read.Version : null;
    }

    /// <summary>Releases a lock. A failed release is retried in the background. At the latest, the lock ends with its lease.</summary>
    public async ValueTask ReleaseAsync(CompareAndSetRequest acquire, EntryVersion version, LockClaim? claim)
    {
        try
        {
            // The witnesses come first, because the release wakes the next holder, who needs their consent.
            var withdrawal = claim is { } held ? engine.LockQuorum.WithdrawAsync(held) : Task.CompletedTask;
            var release = Task.WhenAll(
                withdrawal,
                ObserveAsync(Operation.Unlock, acquire.Key, () => engine.Locks.ReleaseAsync(acquire, version))
            );
            var hasWaited = !release.IsCompleted;
            await release.ConfigureAwait(false);
            if (hasWaited)
            {
                await _time.Yield();
            }
        }
        catch (ObjectDisposedException)
        {
            // The application has disposed the cache.
        }
    }

    /// <summary>A lock was released or lost.</summary>
    public void CountEnd() => countLocks(-1);

    public Exception FailureOf(string operation, ChangeReply reply) =>
        reply.Outcome == ChangeOutcome.TooLarge
            ? new DistCacheUnavailableException(
                $"The {operation} was rejected: locks and pending database writes may take 10 % of a node's memory budget, or the node is "
                    + "full and evicts nothing (Memory.Eviction). Raise Memory.SizeLimit, or hold fewer locks at a time."
            )
            : ChangeFailures.Unavailable(operation, reply, engine.Changes);

    public DistCacheUnavailableException FailureOf(Confirmation confirmation) =>
        new(
            engine.LockQuorum.FindOutdatedMember() is { } member
                ? $"The renewing lock was not confirmed by enough nodes (Replication.MinimumMembers): {member.Name} runs an earlier "
                    + "release, which does not know such locks. Finish the upgrade."
            : confirmation == Confirmation.TooFewInformed
                ? "The renewing lock was not confirmed: too many nodes have only just started, and cannot know whether a node that they do "
                    + $"not reach still holds it. Try again, or wait for the lock: this ends {LockQuorum.LongestConfirmation.TotalSeconds} "
                    + "seconds after their start."
            : "The renewing lock was not confirmed: fewer nodes answered in time than Replication.MinimumMembers requires."
        );

    private async Task<ChangeReply> ObserveAsync(string name, ReadOnlyMemory<byte> key, Func<Task<ChangeReply>> change)
    {
        using var operation = observer.Observe(name, key.Span);
        var reply = await change().ConfigureAwait(false);
        if (reply.Outcome is ChangeOutcome.Changed or ChangeOutcome.NotExpected)
        {
            operation?.Succeeded();
        }

        return reply;
    }
}
