namespace DistCache.Locks;

/// <summary>A lock that the application has lost, and may still be working under.</summary>
/// <param name="time">The clock of the lease.</param>
/// <param name="start">The start of the last lease.</param>
/// <param name="lostAt">When the holder was told to stop.</param>
/// <param name="confirmed">For how long the voters have confirmed the lease.</param>
/// <param name="lease">For how long the owners keep the lock's entry, which may be longer.</param>
internal sealed class LostLock(TimeProvider time, Moment start, Moment lostAt, TimeSpan confirmed, TimeSpan lease)
{
    /// <summary>
    /// The time until another holder can get the lock; negative after that. Null if the loss is more than one lease period ago.
    /// </summary>
    public TimeSpan? Left =>
        lostAt.AgeBy(time) switch
        {
            var since when since < confirmed => confirmed - start.AgeBy(time),
            var since when since < lease => lease - start.AgeBy(time),
            _ => null,
        };
}

/// <summary>The locks that were lost and are not disposed yet. An exit must not outlast their leases. Thread-safe.</summary>
internal sealed class LostLocks
{
    private readonly Lock _lock = new();
    private readonly HashSet<LostLock> _locks = [];

    /// <summary>Old losses are removed whenever the set has doubled, because an application may never dispose its locks.</summary>
    private int _sweepCount;

    public void Add(LostLock lost)
    {
        lock (_lock)
        {
            if (_locks.Count >= _sweepCount)
            {
                _locks.RemoveWhere(static old => old.Left is null);
                _sweepCount = 2 * _locks.Count;
            }

            _locks.Add(lost);
        }
    }

    public void Remove(LostLock lost)
    {
        lock (_lock)
        {
            _locks.Remove(lost);
        }
    }

    /// <summary>The <see cref="LostLock.Left"/> of each lock that was lost within its last lease period.</summary>
    public TimeSpan[] FindLeasesLeft()
    {
        lock (_lock)
        {
            return [.. _locks.Select(static lost => lost.Left).OfType<TimeSpan>()];
        }
    }
}
