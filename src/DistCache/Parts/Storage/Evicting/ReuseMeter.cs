namespace DistCache.Storage;

/// <summary>
/// Measures the mean time until an entry on probation in one size class is hit again: the total waiting time of all such entries, divided
/// by their hits. These entries are the least valuable of the class, so the time shows what the class would gain from more memory. A scan
/// workload produces no such hits. Time is counted in uses of the shard. The shard's lock guards the meter.
/// </summary>
internal struct ReuseMeter
{
    /// <summary>The estimate covers the last 8 to 16 hits, so that it quickly follows a shift in the workload.</summary>
    private const int HitsPerSample = 8;

    private long _updatedAt;
    private long _waited;
    private long _waitedBefore;
    private int _hits;
    private int _hitsBefore;

    /// <summary>The mean time until a hit; <see cref="long.MaxValue"/> if there was none.</summary>
    public readonly long Interval => _hits + _hitsBefore == 0 ? long.MaxValue : (_waited + _waitedBefore) / (_hits + _hitsBefore);

    /// <summary>Records that this many entries have waited since the last call.</summary>
    public void Wait(int entries, long now)
    {
        _waited += entries * (now - _updatedAt);
        _updatedAt = now;
    }

    public void Hit()
    {
        _hits++;
        if (_hits == HitsPerSample)
        {
            _waitedBefore = _waited;
            _hitsBefore = _hits;
            _waited = 0;
            _hits = 0;
        }
    }
}
