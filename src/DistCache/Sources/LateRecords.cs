namespace DistCache.Sources;

/// <summary>
/// Looks for the record of a write-behind that threw. A leader that was cut off may have stored it, and brings it back when it returns, long
/// after the writer has found nothing to save. Reads would then get a value that no node writes to the database.
/// </summary>
/// <param name="look">Finishes the key's record if there is one. False if no further look is wanted.</param>
/// <param name="time">The clock.</param>
internal sealed class LateRecords(Func<string, Task<bool>> look, TimeProvider time)
{
    /// <summary>Bounds the memory and the reads in a long outage. <see cref="AbandonedWrites"/> finds the records of further keys when they are old.</summary>
    private const int MaximumKeys = 10_000;

    /// <summary>Later delays double, until <see cref="AbandonedWrites"/> is about to take over.</summary>
    private static readonly TimeSpan FirstDelay = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();

    /// <summary>When the last write of each key failed.</summary>
    private readonly Dictionary<string, long> _failedAt = [];

    public void Expect(string key)
    {
        lock (_lock)
        {
            var isWatched = _failedAt.ContainsKey(key);
            if (isWatched || _failedAt.Count < MaximumKeys)
            {
                _failedAt[key] = time.GetTimestamp();
            }

            if (isWatched || !_failedAt.ContainsKey(key))
            {
                return;
            }
        }

        using (ExecutionContext.IsFlowSuppressed() ? default(AsyncFlowControl?) : ExecutionContext.SuppressFlow())
        {
            _ = WatchAsync(key);
        }
    }

    private async Task WatchAsync(string key)
    {
        for (var isWanted = true; NextDelay(key, isWanted) is { } delay;)
        {
            await Task.Delay(delay, time).ConfigureAwait(false);
            isWanted = await look(key).ConfigureAwait(false);
        }
    }

    /// <summary>As long as has passed since the failure; null after the last look.</summary>
    private TimeSpan? NextDelay(string key, bool isWanted)
    {
        lock (_lock)
        {
            var passed = time.GetElapsedTime(_failedAt[key]);
            if (isWanted && passed < AbandonedWrites.OldAge / 2)
            {
                return passed > FirstDelay ? passed : FirstDelay;
            }

            _failedAt.Remove(key);
            return null;
        }
    }
}
