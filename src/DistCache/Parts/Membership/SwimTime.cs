namespace DistCache.Membership;

/// <summary>The current time for <see cref="Swim"/>.</summary>
/// <param name="Elapsed">Milliseconds of a monotonic clock, for all durations.</param>
/// <param name="Clock">Milliseconds since 1970, only to check incarnations.</param>
internal readonly record struct SwimTime(long Elapsed, long Clock);
