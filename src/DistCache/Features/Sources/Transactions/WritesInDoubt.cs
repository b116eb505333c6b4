namespace DistCache.Sources;

/// <summary>
/// The keys whose write has ended without an outcome. The database may still commit it, after a read has cached the old row. So the cache
/// forgets such a key again and again for a while. These keys are not pending: neither a flush nor a stop waits for them.
/// </summary>
internal sealed class WritesInDoubt
{
    private static readonly TimeSpan FirstDelay = TimeSpan.FromMilliseconds(100);

    /// <summary>A short SaveTimeout does not make the database's commit end sooner.</summary>
    private static readonly TimeSpan ShortestDuration = TimeSpan.FromSeconds(30);

    private readonly ForgetValue _forget;
    private readonly KeyReminders _keys;

    /// <summary>
    /// Handles the keys beyond the limit by forgetting all keys. It does so rarely, because the database is probably down.
    /// </summary>
    private readonly KeyReminders _overflow;

    public WritesInDoubt(ForgetValue forget, TimeSpan saveTimeout, TimeProvider time)
    {
        (_forget, Duration) = (forget, saveTimeout > ShortestDuration ? saveTimeout : ShortestDuration);
        _keys = new KeyReminders(ForgetAsync, FirstDelay, Duration, time);
        _overflow = new KeyReminders(ForgetAsync, Duration, Duration, time);
    }

    /// <summary>How long a key stays in doubt.</summary>
    public TimeSpan Duration { get; }

    public void Add(string key)
    {
        if (!_keys.TryBegin(key))
        {
            _overflow.TryBegin(TransactionWrites.AllKeys);
        }
    }

    /// <summary>Adds the key if the save throws, now or long after its caller has stopped waiting.</summary>
    public async Task AddIfFailsAsync(string key, Task saving)
    {
        await saving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!saving.IsCompletedSuccessfully)
        {
            Add(key);
        }
    }

    private async Task<bool> ForgetAsync(string key)
    {
        try
        {
            await _forget(key, CancellationToken.None).ConfigureAwait(false);
            return true;
        }
        catch (Exception exception)
        {
            // The write has also left the key to UnfinishedWrites, which logs an outage and forgets the key after it.
            return exception is not ObjectDisposedException;
        }
    }
}
