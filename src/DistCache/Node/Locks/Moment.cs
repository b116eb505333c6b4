namespace DistCache.Locks;

/// <summary>
/// A point in time on both clocks. The monotonic clock stands still while the machine is suspended, and the wall clock can be set back, so
/// a lease ends by whichever clock has advanced further.
/// </summary>
internal readonly record struct Moment(long Timestamp, DateTimeOffset Date)
{
    public static Moment Now(TimeProvider time) => new(time.GetTimestamp(), time.GetUtcNow());

    public TimeSpan AgeBy(TimeProvider time)
    {
        var (monotonic, wall) = (time.GetElapsedTime(Timestamp), time.GetUtcNow() - Date);
        return monotonic > wall ? monotonic : wall;
    }
}
