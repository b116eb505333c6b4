using DistCache.RateLimiting;

namespace DistCache.Tests.RateLimiting;

internal sealed class ForgottenSharesTests
{
    private const long Hour = TimeSpan.TicksPerHour;

    [Test]
    public void Flood_OfOneLimit_KeepsEachShare_RarelyHitsANewPartition_AndNeverAnotherLimit()
    {
        var (shares, flooded, other) = (new ForgottenShares(new ManualTime()), LimitOf(0), LimitOf(1));
        shares.Keep(IdOf(other, 0), other, Hour);
        var numbers = Enumerable.Range(1, 100_000).ToList();
        numbers.ForEach(number => shares.Keep(IdOf(flooded, number), flooded, Hour));

        Assert.That(numbers.Count(number => shares.RefillTicksOf(IdOf(flooded, number), flooded) != Hour), Is.Zero);
        Assert.That(numbers.Count(number => shares.RefillTicksOf(IdOf(flooded, -number), flooded) > 0), Is.LessThan(100_000 / 55));
        Assert.That(numbers.Count(number => shares.RefillTicksOf(IdOf(other, number), other) > 0), Is.Zero);
    }

    [Test]
    public void Limit_BeyondTheLastSketch_KeepsItsShares_WhenOtherSketchesAreFreed()
    {
        var time = new ManualTime();
        var (shares, last) = (new ForgottenShares(time), LimitOf(ForgottenShares.MaximumSketches));
        for (var number = 0; number < ForgottenShares.MaximumSketches; number++)
        {
            shares.Keep(IdOf(LimitOf(number), 1), LimitOf(number), Hour);
        }

        shares.Keep(IdOf(last, 1), last, 3 * Hour);
        time.Advance(TimeSpan.FromHours(1));
        shares.Trim();
        shares.Keep(IdOf(last, 2), last, Hour);
        Assert.That((shares.RefillTicksOf(IdOf(last, 1), last), shares.RefillTicksOf(IdOf(last, 2), last)), Is.EqualTo((2 * Hour, Hour)));
    }

    [Test]
    public void Clock_ThatIsSetBack_MakesNoShareEmptier()
    {
        var time = new ManualTime();
        var (shares, limit) = (new ForgottenShares(time), LimitOf(0));
        shares.Keep(IdOf(limit, 1), limit, Hour);
        time.Skew(TimeSpan.FromDays(-1));
        Assert.That(shares.RefillTicksOf(IdOf(limit, 1), limit), Is.EqualTo(Hour));
    }

    private static DistCacheRateLimit LimitOf(int number) => new($"limit{number}", 5, TimeSpan.FromHours(1));

    private static PartitionId IdOf(DistCacheRateLimit limit, int key) => PartitionId.Of(limit, $"{key}");
}
