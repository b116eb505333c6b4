using System.Buffers.Binary;
using DistCache.Entries;

namespace DistCache.Protocol;

/// <summary>
/// Computes the next state of a rate limit's token bucket, at the key's leader. A full bucket has no entry. Otherwise the entry expires at
/// the moment at which the bucket is full again, and its value is, in little-endian order:
/// <code>
/// 8 bytes: the amount that was missing at the write   4 bytes: PermitRate.Permits   8 bytes: PermitRate.PeriodTicks
/// </code>
/// The value contains no date. The time since the write follows from the expiration, which travels between nodes as a duration. So a new
/// leader computes the same amount, whatever its wall clock says. The rate must come last, because it names the entry's group for
/// <see cref="KeyTraits.Capped"/>.
/// </summary>
internal static class PermitFunction
{
    private const int PermitsAt = sizeof(long);
    private const int PeriodAt = PermitsAt + sizeof(int);
    private const int ValueBytes = PeriodAt + sizeof(long);

    /// <inheritdoc cref="AtomicFunction.Apply"/>
    public static (AtomicState Next, AtomicOutcome Outcome, long Number) Apply(
        PermitRequest request,
        in AtomicState held,
        EntryVersion version,
        long now
    )
    {
        var (missing, storedRate, mustRewrite) = Read(held, request.Rate, now);

        // After the burst was lowered, more can be missing than the bucket holds. That debt stays, and shrinks at the stored rate.
        var before = Math.Max(0, (request.Burst * PermitRate.Unit) - missing);
        var debtMilliseconds = (mustRewrite ? request.Rate : storedRate).MillisecondsFor(missing - (request.Burst * PermitRate.Unit));
        var answer = before - request.Rate.AmountIn(long.CreateSaturating((Int128)debtMilliseconds * TimeSpan.TicksPerMillisecond));
        var amount = before;
        for (var i = 0; i < request.Counts.Count; i++)
        {
            PermitRequest.TryTake(ref amount, request.Counts[i]);
        }

        request.TakeBatch(ref amount);
        if (amount == before && !mustRewrite)
        {
            return (held, AtomicOutcome.NotExpected, answer);
        }

        missing += before - amount;
        var value = new byte[ValueBytes];
        BinaryPrimitives.WriteInt64LittleEndian(value, missing);
        BinaryPrimitives.WriteInt32LittleEndian(value.AsSpan(PermitsAt), request.Rate.Permits);
        BinaryPrimitives.WriteInt64LittleEndian(value.AsSpan(PeriodAt), request.Rate.PeriodTicks);
        var fullAt = new Expiration(now + request.Rate.MillisecondsFor(missing), 0);
        return (new AtomicState(version, Exists: true, fullAt, value), AtomicOutcome.Changed, answer);
    }

    /// <summary>
    /// Returns the amount that is missing now, and whether even a rejection must write the entry. It must if the request has a higher rate,
    /// or if the wall clock was set back: the bucket would otherwise refill too slowly, or not until the clock has caught up.
    /// </summary>
    private static (long Missing, PermitRate Rate, bool MustRewrite) Read(in AtomicState held, PermitRate requested, long now)
    {
        var value = held.Value.Span;
        if (!held.Exists || value.Length != ValueBytes)
        {
            return (0, requested, false);
        }

        var written = BinaryPrimitives.ReadInt64LittleEndian(value);
        var rate = new PermitRate(
            BinaryPrimitives.ReadInt32LittleEndian(value[PermitsAt..]),
            BinaryPrimitives.ReadInt64LittleEndian(value[PeriodAt..])
        );
        if (written is <= 0 or > int.MaxValue * PermitRate.Unit || rate.Permits <= 0 || rate.PeriodTicks <= 0)
        {
            return (0, requested, false);
        }

        var elapsed = (Int128)rate.MillisecondsFor(written) - held.Expiration.AbsoluteAt + now;
        var missing = Math.Max(0, written - rate.AmountIn(long.CreateSaturating(elapsed * TimeSpan.TicksPerMillisecond)));
        return (missing, rate, missing > 0 && (elapsed < 0 || requested.IsFasterThan(rate)));
    }
}
