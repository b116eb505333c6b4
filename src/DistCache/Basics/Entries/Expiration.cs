using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Entries;

/// <summary>When an entry expires, by the clock of the node that stores it.</summary>
/// <param name="AbsoluteAt">The absolute expiration in milliseconds since 1970; <see cref="Never"/> for none.</param>
/// <param name="Window">The sliding expiration: the entry expires if it is not used for this many milliseconds; 0 for none.</param>
internal readonly record struct Expiration(long AbsoluteAt, long Window)
{
    public const long Never = long.MaxValue;

    /// <summary>The first millisecond of the year 10 000, which <see cref="DateTimeOffset"/> does not reach.</summary>
    private const long EndOfCalendar = 253_402_300_800_000;

    public static readonly Expiration None = new(Never, 0);

    /// <summary>The absolute expiration by the clock of the node that stores the entry, in milliseconds since 1970; 0 for none.</summary>
    public long EndsAt => AbsoluteAt == Never ? 0 : Math.Max(0, AbsoluteAt);

    /// <summary>The first millisecond at which the entry is expired, if it was last used at <paramref name="lastAccess"/>.</summary>
    public long DueAt(long lastAccess) => Window == 0 ? AbsoluteAt : Math.Min(AbsoluteAt, AddSaturated(lastAccess, Window));

    /// <summary>
    /// Converts a caller's options. A relative expiration takes precedence over an absolute one. The time is rounded up to a millisecond,
    /// so that an entry never expires early. A time after the year 9999 becomes <see cref="Never"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The absolute expiration is not in the future.</exception>
    public static Expiration From(DistributedCacheEntryOptions options, DateTimeOffset now)
    {
        if (options.AbsoluteExpiration <= now)
        {
            throw new ArgumentOutOfRangeException(
                nameof(DistributedCacheEntryOptions.AbsoluteExpiration),
                options.AbsoluteExpiration.Value,
                "The absolute expiration value must be in the future."
            );
        }

        var absoluteAt = options switch
        {
            { AbsoluteExpirationRelativeToNow: { } relative } => CeilingMilliseconds(
                AddSaturated((now - DateTimeOffset.UnixEpoch).Ticks, relative.Ticks)
            ),
            { AbsoluteExpiration: { } absolute } => CeilingMilliseconds((absolute - DateTimeOffset.UnixEpoch).Ticks),
            _ => Never,
        };
        return new Expiration(
            absoluteAt >= EndOfCalendar ? Never : absoluteAt,
            options.SlidingExpiration is { } window ? CeilingMilliseconds(window.Ticks) : 0
        );
    }

    /// <summary>Converts the expiration to durations for a message, because the clocks of two nodes may differ.</summary>
    public RemainingTime ToRemaining(long lastAccess, long now) =>
        new(AbsoluteAt == Never ? Never : Math.Max(0, AbsoluteAt - now), Window, Window == 0 ? 0 : Math.Max(0, now - lastAccess));

    internal static long AddSaturated(long moment, long duration) => moment > Never - duration ? Never : moment + duration;

    private static long CeilingMilliseconds(long ticks) =>
        (ticks / TimeSpan.TicksPerMillisecond) + (ticks % TimeSpan.TicksPerMillisecond > 0 ? 1 : 0);
}

/// <summary>
/// An expiration in messages between nodes, as durations in milliseconds, which do not depend on a clock. Negative values, which only a
/// faulty peer sends, count as 0.
/// </summary>
/// <param name="Absolute">The time until the absolute expiration; <see cref="Expiration.Never"/> for none.</param>
/// <param name="Window">The sliding expiration; 0 for none.</param>
/// <param name="Idle">The time since the last use; 0 without sliding expiration.</param>
internal readonly record struct RemainingTime(long Absolute, long Window, long Idle)
{
    public static readonly RemainingTime Unlimited = new(Expiration.Never, 0, 0);

    /// <summary>The milliseconds until the entry expires if it is not used again; null if it never expires.</summary>
    public long? Left =>
        Math.Min(Absolute, Window > 0 ? Math.Max(0, Window - Idle) : Expiration.Never) is var left && left != Expiration.Never
            ? left
            : null;

    /// <summary>The expiration by the receiver's clock, whose time is <paramref name="now"/>.</summary>
    public Expiration ToExpiration(long now) =>
        new(Absolute == Expiration.Never ? Expiration.Never : Expiration.AddSaturated(now, Math.Max(0, Absolute)), Math.Max(0, Window));

    /// <summary>The time of the last use by the receiver's clock.</summary>
    public long ToLastAccess(long now) => now - Math.Max(0, Idle);
}
