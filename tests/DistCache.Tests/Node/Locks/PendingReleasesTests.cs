using DistCache.Locks;

namespace DistCache.Tests.Locks;

internal sealed class PendingReleasesTests
{
    [Test]
    public void Release_IsPendingUntilItIsRemovedOrItsLeaseEnds_AndIsThenSwept()
    {
        var time = new ManualTime();
        var pending = new PendingReleases(time);
        var longer = pending.Add("a"u8, TimeSpan.FromHours(1));
        pending.Add("a"u8, TimeSpan.FromSeconds(1));
        var unasked = pending.Add("b"u8, TimeSpan.FromSeconds(1));
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(pending.Contains("a"u8), Is.True);

        pending.Remove(longer);
        Assert.That(pending.Contains("a"u8), Is.False);

        for (byte key = 0; key < 4; key++)
        {
            pending.Add([key], TimeSpan.FromSeconds(1));
        }

        Assert.That(unasked.List, Is.Null);
    }
}
