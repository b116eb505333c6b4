using System.Diagnostics.CodeAnalysis;
using DistCache.Entries;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace DistCache.Sources;

/// <summary>
/// Writes to the database behind a <see cref="SourcedCache{TKey, TValue}"/>, and finishes what this node or a dead one began.
/// <list type="number">
/// <item>A write first stores a <see cref="SourceRecord"/>. Its version is that of the write.</item>
/// <item>Whoever holds the key's lock writes to the database, lets the cache forget the old value, and removes the record if it still is the same.</item>
/// <item>Reads that find nothing in the cache look for a record before they ask the database.</item>
/// </list>
/// So at every moment either the record, the cache or the database has the last value, and no step that is repeated does harm.
/// </summary>
/// <param name="name">The name of the source.</param>
/// <param name="records">The records by key.</param>
/// <param name="isAbsent">Whether a key certainly has no record.</param>
/// <param name="save">Writes a value to the database, or deletes it if it is null.</param>
/// <param name="forget">Removes a value from the cache.</param>
/// <param name="self">This node in the records.</param>
/// <param name="options">How the source works.</param>
/// <param name="time">The clock.</param>
/// <param name="logger">The node's log.</param>
/// <param name="maximumAtOnce">How many keys are written at the same time. A database has a limited number of connections, and the callers of the application need some too.</param>
internal sealed class SourceWriter(
    string name,
    IDistCache records,
    Func<string, ValueTask<bool>> isAbsent,
    Func<string, ReadOnlyMemory<byte>?, CacheVersion, CancellationToken, Task> save,
    Func<string, CancellationToken, ValueTask> forget,
    Func<uint> self,
    SourceOptions options,
    TimeProvider time,
    ILogger logger,
    int maximumAtOnce = 16)
{
    /// <summary>How often a write-through tries to replace a record that nodes which write behind keep changing.</summary>
    private const int MaximumRecordAttempts = 16;

    /// <summary>How often a stopping node asks for a lock, in three quarters of a second. A dead holder's lock lasts longer than the host waits.</summary>
    private const int LockAttemptsAtStop = 5;

    /// <summary>No expiration, whatever the default of the node is.</summary>
    private static readonly DistributedCacheEntryOptions Unlimited = new() { AbsoluteExpiration = DateTimeOffset.MaxValue };

    public UnfinishedWrites Unfinished =>
        LazyInitializer.EnsureInitialized(ref field, () => new UnfinishedWrites(name, TryFinishAsync, time, logger, maximumAtOnce));

    /// <summary>The keys that wait for the database on this node.</summary>
    public int Count => Unfinished.Count;

    private LateRecords LateRecords => LazyInitializer.EnsureInitialized(ref field, () => new LateRecords(LookForRecordAsync, time));

    /// <summary>The last write of the key that the database may not have yet; null if there is none.</summary>
    public async ValueTask<SourceRecord?> FindAsync(string key, CancellationToken cancellationToken) =>
        await records.GetForChangeAsync(key, cancellationToken).ConfigureAwait(false) is { } item ? SourceRecord.Read(item.Value) : null;

    /// <summary>Returns when the cluster has the value; the database gets it afterwards. A null value is deleted.</summary>
    public async ValueTask WriteBehindAsync(string key, ReadOnlyMemory<byte>? value, CancellationToken cancellationToken)
    {
        var record = new SourceRecord(value is null ? SourceTask.Delete : SourceTask.Save, self(), value ?? default);
        Task finished;
        try
        {
            finished = Unfinished.FinishAsync(key, await records.SetAsync(key, record.ToBytes(), Unlimited, cancellationToken).ConfigureAwait(false));
        }
        catch (Exception exception) when (exception is DistCacheUnavailableException or OperationCanceledException)
        {
            // The record may have been stored all the same.
            _ = Unfinished.FinishAsync(key);
            LateRecords.Expect(key);
            throw;
        }

        await forget(key, cancellationToken).ConfigureAwait(false);
        if (Unfinished.IsStopping || Count > options.MaximumPending)
        {
            await finished.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Returns when the database and the cache have the value. A null value is deleted.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value.</param>
    /// <param name="update">Gives the cache the new value.</param>
    /// <param name="cancellationToken">Cancels the wait for another writer, and is passed on to the database.</param>
    public async ValueTask WriteThroughAsync(string key, ReadOnlyMemory<byte>? value, Func<ValueTask> update, CancellationToken cancellationToken)
    {
        var held = await records.TryLockAsync(key, options.SaveTimeout, options.SaveTimeout, cancellationToken).ConfigureAwait(false)
            ?? throw new TimeoutException($"Another write of the same key to \"{name}\" has not ended within {options.SaveTimeout} (SaveTimeout). Nothing was written.");
        await using (held.ConfigureAwait(false))
        {
            try
            {
                // Above a pending value, which a stopping node may save at the same time.
                var (version, isPending) = await RecordAsync(key, cancellationToken).ConfigureAwait(false);
                await SaveAsync(key, value, isPending ? new CacheVersion(version.Value.Next()) : version, held, cancellationToken).ConfigureAwait(false);
                await update().ConfigureAwait(false);
                if (!await records.TryRemoveAsync(key, version, CancellationToken.None).ConfigureAwait(false) || isPending)
                {
                    // Another node has written since, and its value may have been replaced here. Or a read has found the pending value.
                    await forget(key, CancellationToken.None).ConfigureAwait(false);
                }
            }
            catch (Exception)
            {
                // The database may have the value all the same, so the cache must not keep the old one.
                _ = Unfinished.FinishAsync(key);
                throw;
            }
        }
    }

    private async Task<bool> LookForRecordAsync(string key)
    {
        try
        {
            if (!Unfinished.IsStopping && await FindAsync(key, CancellationToken.None).ConfigureAwait(false) is { } record && record.Writer == self())
            {
                _ = Unfinished.FinishAsync(key);
            }

            return !Unfinished.IsStopping;
        }
        catch (Exception exception) when (exception is DistCacheUnavailableException or ObjectDisposedException)
        {
            return exception is DistCacheUnavailableException;
        }
    }

    /// <summary>Stores the record of a write-through. A value that another node has written behind stays in it: that was acknowledged, and this write may fail.</summary>
    private async Task<(CacheVersion Version, bool IsPending)> RecordAsync(string key, CancellationToken cancellationToken)
    {
        CacheItem? found = null;
        for (var attempt = 0; attempt < MaximumRecordAttempts; attempt++)
        {
            var record = found is { } item ? SourceRecord.Read(item.Value) with { Writer = self() } : new SourceRecord(SourceTask.Forget, self(), default);
            if (await records.TrySetAsync(key, record.ToBytes(), found?.Version ?? CacheVersion.None, Unlimited, cancellationToken).ConfigureAwait(false) is { } version)
            {
                return (version, record.Task != SourceTask.Forget);
            }

            found = await records.GetForChangeAsync(key, cancellationToken).ConfigureAwait(false);
        }

        throw new DistCacheUnavailableException($"The write to \"{name}\" was rejected: other writes of the same key came between all {MaximumRecordAttempts} attempts. Nothing was written.");
    }

    /// <summary>Finishes the recorded write. False if another node does it, or if there is a newer one by now.</summary>
    private async Task<bool> TryFinishAsync(string key, Finish finish)
    {
        if (finish.MustForget)
        {
            await forget(key, CancellationToken.None).ConfigureAwait(false);
            finish.MustForget = false;
        }

        var held = await records.TryLockAsync(key, options.SaveTimeout).ConfigureAwait(false);
        if (held is null)
        {
            // If the holder is alive after all, the versions order the two saves.
            return Unfinished.IsStopping && ++finish.LocksMissed >= LockAttemptsAtStop && await TrySaveAsync(key, finish, held: null).ConfigureAwait(false);
        }

        await using (held.ConfigureAwait(false))
        {
            finish.LocksMissed = 0;
            return await TrySaveAsync(key, finish, held).ConfigureAwait(false);
        }
    }

    private async Task<bool> TrySaveAsync(string key, Finish finish, CacheLock? held)
    {
        if (await records.GetForChangeAsync(key).ConfigureAwait(false) is not { } item)
        {
            // A write of this node that was cancelled may still be on its way. Unlike the read, this question waits for it.
            return await isAbsent(key).ConfigureAwait(false);
        }

        var record = SourceRecord.Read(item.Value);
        if (held is null && record.Task == SourceTask.Forget)
        {
            // The holder may still be writing through, and needs the record if it dies.
            return false;
        }

        (finish.Version, finish.Attempts) = (item.Version, item.Version == finish.Version ? finish.Attempts + 1 : 1);
        var isGivenUp = false;
        try
        {
            if (record.Task != SourceTask.Forget)
            {
                await SaveAsync(key, record.Task == SourceTask.Save ? record.Value : default(ReadOnlyMemory<byte>?), item.Version, held, CancellationToken.None).ConfigureAwait(false);
            }
        }
        catch (Exception exception) when (IsGivenUp(key, finish.Attempts, exception))
        {
            isGivenUp = true;
        }

        await forget(key, CancellationToken.None).ConfigureAwait(false);
        var isRemoved = await records.TryRemoveAsync(key, item.Version).ConfigureAwait(false);
        if (isGivenUp)
        {
            // Until now a read could find the value in the record.
            await forget(key, CancellationToken.None).ConfigureAwait(false);
        }

        finish.IsOvertaken = !isRemoved;
        return isRemoved;
    }

    private async Task SaveAsync(string key, ReadOnlyMemory<byte>? value, CacheVersion version, CacheLock? held, CancellationToken cancellationToken)
    {
        using var unlocked = held is null ? new CancellationTokenSource(options.SaveTimeout, time) : null;
        var timeout = held?.Lost ?? unlocked!.Token;
        using var end = CancellationTokenSource.CreateLinkedTokenSource(timeout, cancellationToken);
        var saving = save(key, value, version, end.Token);
        try
        {
            // A call that ignores its token must not keep the others waiting.
            await saving.WaitAsync(end.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (timeout.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            throw new TimeoutException($"The database of \"{name}\" has not answered within {options.SaveTimeout} (SaveTimeout). Whether it has the value is unknown.");
        }
        finally
        {
            if (!saving.IsCompleted)
            {
                _ = ForgetAfterAsync(key, saving);
            }
        }
    }

    /// <summary>A save that was given up may still commit, after a read has brought the old row back into the cache.</summary>
    private async Task ForgetAfterAsync(string key, Task saving)
    {
        await saving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _ = Unfinished.FinishAsync(key, mustForget: true);
    }

    [SuppressMessage("Design", "CA1031:Do not catch general exception types", Justification = "It is the application's code; without an answer from it the value is kept.")]
    private bool IsGivenUp(string key, int attempt, Exception exception)
    {
        try
        {
            return options.GiveUp?.Invoke(new SourceFailure(name, key, attempt, exception)) == true;
        }
        catch (Exception)
        {
            return false;
        }
    }
}
