using System.Threading.RateLimiting;
using DistCache.RateLimiting;

namespace DistCache.Tests.RateLimiting;

internal sealed class RateLimiterTests
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);
    private static readonly DistCacheRateLimit Limit = new("api", 2, Second, burst: 10);

    [Test]
    public async Task AcquireAsync_OnAllNodes_SharesOneBucketThatRefillsEvenly()
    {
        using var nodes = new LimitedCluster();
        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 30), Is.EqualTo(10));
        nodes.Time.Advance(1.5 * Second);
        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 30), Is.EqualTo(3));
        nodes.Time.Advance(20 * Second);
        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 30), Is.EqualTo(10));
    }

    [Test]
    public async Task AcquireAsync_AtOnceOnAllNodes_GrantsExactlyTheBurst()
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", 2_500, TimeSpan.FromDays(1));
        var calls = Enumerable.Range(0, 6_000).Select(i => Task.Run(() => nodes[i % 3].AcquireAsync(limit, "ann").AsTask()));
        Assert.That((await Task.WhenAll(calls)).Count(static lease => lease.IsAcquired), Is.EqualTo(2_500));
    }

    [Test]
    public async Task RetryAfter_OfAnUnevenRate_IsTheFirstMillisecondThatSucceeds()
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", 3, Second);
        await nodes[0].AcquireAsync(limit, "ann", 3);
        var wait = LimitedCluster.RetryAfterOf(await nodes[1].AcquireAsync(limit, "ann"));
        Assert.That(wait, Is.EqualTo(TimeSpan.FromMilliseconds(334)));
        nodes.Time.Advance(TimeSpan.FromMilliseconds(333));
        Assert.That(await nodes.CountAcquiredAsync(limit, "ann", 3), Is.Zero);
        nodes.Time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.That(await nodes.CountAcquiredAsync(limit, "ann", 3, node: 1), Is.EqualTo(1));
    }

    [Test]
    public async Task AcquireAsync_Flood_SendsNoMessageUntilRetryAfter()
    {
        using var nodes = new LimitedCluster();
        var key = nodes.KeyLedBy(1, Limit);
        await nodes[1].AcquireAsync(Limit, key, 10);
        Assert.That((await nodes.CountAcquiredAsync(Limit, key, 1_000, node: 0), nodes.Requests), Is.EqualTo((0, 1)));
        nodes.Time.Advance(Second / 2);
        Assert.That((await nodes.CountAcquiredAsync(Limit, key, 1_000, node: 0), nodes.Requests), Is.EqualTo((1, 2)));
    }

    [Test]
    public async Task AttemptAcquire_FullBucket_SendsNothingAndTakesNothing()
    {
        using var nodes = new LimitedCluster();
        using var limiter = nodes[0].Create(Limit, nodes.KeyLedBy(1, Limit));
        var lease = limiter.AttemptAcquire();
        Assert.That((lease.IsAcquired, nodes.Requests), Is.EqualTo((false, 0)));
        Assert.That(lease.TryGetMetadata(MetadataName.ReasonPhrase, out var reason) ? reason : null, Does.Contain("Call AcquireAsync"));
        Assert.That((await limiter.AcquireAsync(10)).IsAcquired, Is.True);
    }

    [Test]
    public async Task AcquireAsync_BusyPartition_TakesBatchesAndStaysWithinTheBurst()
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", 6_000, Second);
        var key = nodes.KeyLedBy(1, limit);
        Assert.That(await nodes.CountAcquiredAsync(limit, key, 2_000, node: 0), Is.EqualTo(2_000));
        Assert.That(nodes.Requests, Is.InRange(10, 30));
        Assert.That(await nodes.CountAcquiredAsync(limit, key, 15_000), Is.EqualTo(4_000));
    }

    [Test]
    public async Task Batches_HeldWhileTheBucketRefills_WidenTheBurstByAtMostATenth()
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", 6_000, Second, burst: 3_000);
        await nodes.CountAcquiredAsync(limit, "ann", 900);
        nodes.Time.Advance(Second / 2);
        Assert.That(await nodes.CountAcquiredAsync(limit, "ann", 12_000), Is.InRange(3_001, 3_300));
    }

    [Test]
    public async Task Batches_OlderThanASecond_AreNotSpent()
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", 6_000, Second, burst: 3_000);
        await nodes.CountAcquiredAsync(limit, "ann", 900);
        nodes.Time.Advance(Second);
        Assert.That(await nodes.CountAcquiredAsync(limit, "ann", 12_000), Is.EqualTo(3_000));
    }

    [Test]
    public async Task AcquireAsync_WhileARequestIsInFlight_SharesTheNextRequestAndSkipsCancelledCalls()
    {
        using var nodes = new LimitedCluster();
        using var cancellation = new CancellationTokenSource();
        using var limiter = nodes[0].Create(Limit, nodes.KeyLedBy(1, Limit));
        var release = new TaskCompletionSource();
        nodes.HoldRequests = release.Task;
        var first = limiter.AcquireAsync(2, cancellation.Token).AsTask();
        var cancelled = limiter.AcquireAsync(3, cancellation.Token).AsTask();
        Task<RateLimitLease>[] later = [.. new[] { 5, 4, 3 }.Select(count => limiter.AcquireAsync(count).AsTask())];
        Assert.That(limiter.GetStatistics()!.CurrentQueuedCount, Is.EqualTo(17));

        await cancellation.CancelAsync();
        Assert.That(Assert.CatchAsync<OperationCanceledException>(() => first)!.CancellationToken, Is.EqualTo(cancellation.Token));
        Assert.CatchAsync<OperationCanceledException>(() => cancelled);
        release.SetResult();

        // The first call was already sent, so its two permits count.
        Assert.That((await Task.WhenAll(later)).Select(static lease => lease.IsAcquired), Is.EqualTo([true, false, true]));
        Assert.That((nodes.Requests, limiter.GetStatistics()!.CurrentQueuedCount), Is.EqualTo((2, 0)));
    }

    [Test]
    public async Task Limits_WithOtherNamesOrKeys_HaveTheirOwnBuckets()
    {
        using var nodes = new LimitedCluster();
        var huge = new string('x', 1 << 20);
        string[] keys = ["", "a", "b", "A", "a\0", "\ud800", "\ud801", "\ufffd", "{a}1", "{a}2", huge, huge + "y"];
        foreach (var (name, key) in new[] { "a", "b" }.SelectMany(_ => keys, static (name, key) => (name, key)))
        {
            Assert.That(await nodes.CountAcquiredAsync(new DistCacheRateLimit(name, 1, Second), key, 2), Is.EqualTo(1));
        }

        Assert.That(await nodes.CountAcquiredAsync(new DistCacheRateLimit("a", 1, Second), key: null, 1), Is.Zero);
    }

    [Test]
    public async Task Limit_Raised_KeepsTheUsedPermitsAndRefillsAtTheNewRate()
    {
        using var nodes = new LimitedCluster();
        await nodes.CountAcquiredAsync(new DistCacheRateLimit("api", 10, TimeSpan.FromDays(1)), "ann", 20);
        Assert.That(await nodes.CountAcquiredAsync(new DistCacheRateLimit("api", 15, TimeSpan.FromDays(1)), "ann", 20), Is.EqualTo(5));

        var faster = new DistCacheRateLimit("api", 15, Second);
        Assert.That(await nodes.CountAcquiredAsync(faster, "ann", 20), Is.Zero);
        nodes.Time.Advance(Second);
        Assert.That(await nodes.CountAcquiredAsync(faster, "ann", 20), Is.EqualTo(15));
    }

    [Test]
    public async Task Limit_Lowered_BlocksNoLongerThanTheOldBucketNeedsToRefill()
    {
        using var nodes = new LimitedCluster();
        var (high, low) = (new DistCacheRateLimit("api", 1_000, Second), new DistCacheRateLimit("api", 2, Second));
        await nodes[0].AcquireAsync(high, "ann", 1_000);
        Assert.That(await nodes.CountAcquiredAsync(low, "ann", 5), Is.Zero);
        Assert.That(await nodes.CountAcquiredAsync(high, "ann", 5), Is.Zero, "Nodes with the lower limit must not forgive the debt.");
        nodes.Time.Advance(Second);
        Assert.That(await nodes.CountAcquiredAsync(low, "ann", 5), Is.EqualTo(2));
    }

    /// <summary>The debt of 2,940 permits shrinks at the higher of both rates.</summary>
    [TestCase(1, 1_765)]
    [TestCase(24, 2_941)]
    public async Task RetryAfter_OfALoweredLimit_IncludesTheDebt(int hours, int seconds)
    {
        using var nodes = new LimitedCluster();
        var small = new DistCacheRateLimit("api", 60, 60 * Second);
        await nodes[0].AcquireAsync(new DistCacheRateLimit("api", 6_000, TimeSpan.FromHours(hours)), "ann", 3_000);
        var wait = TimeSpan.Zero;
        foreach (var (node, passed) in new[] { (0, 0), (0, 0), (1, 10), (2, seconds - 12) })
        {
            nodes.Time.Skew(passed * Second);
            seconds -= passed;
            wait = LimitedCluster.RetryAfterOf(await nodes[node].AcquireAsync(small, "ann"))!.Value;
            Assert.That(wait, Is.EqualTo(seconds * Second).Within(1).Milliseconds);
        }

        nodes.Time.Skew(wait);
        Assert.That((await nodes[2].AcquireAsync(small, "ann")).IsAcquired, Is.True);
    }

    [Test]
    public async Task WallClock_SetBack_DoesNotBlockUntilItHasCaughtUp()
    {
        using var nodes = new LimitedCluster();
        await nodes.CountAcquiredAsync(Limit, "ann", 20);
        nodes.Time.Skew(TimeSpan.FromHours(-1));

        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 20), Is.Zero);
        nodes.Time.Advance(Second);
        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 20), Is.EqualTo(2));
    }

    [Test]
    public async Task Limit_OfZero_RefusesEveryCountWithoutAMessage([Values(0, 1, 5)] int count)
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("blocked", 0, Second);
        var lease = await nodes[0].AcquireAsync(limit, nodes.KeyLedBy(1, limit), count);
        Assert.That((lease.IsAcquired, LimitedCluster.RetryAfterOf(lease), nodes.Requests), Is.EqualTo((false, (TimeSpan?)null, 0)));
    }

    [TestCase(int.MaxValue, 1)]
    [TestCase(int.MaxValue, 36_500 * 86_400_000L)]
    [TestCase(1, 36_500 * 86_400_000L)]
    public async Task Limit_AtTheEndsOfItsRange_GrantsItsBurstOnce(int permits, long milliseconds)
    {
        using var nodes = new LimitedCluster();
        var limit = new DistCacheRateLimit("api", permits, TimeSpan.FromMilliseconds(milliseconds));
        Assert.That((await nodes[0].AcquireAsync(limit, "ann", permits)).IsAcquired, Is.True);
        Assert.That(LimitedCluster.RetryAfterOf(await nodes[1].AcquireAsync(limit, "ann", permits)), Is.EqualTo(limit.Period));
    }

    [Test]
    public void Limit_OfZeroPermitsWithABurst_HasNoBurst() =>
        Assert.That(new DistCacheRateLimit("api", 0, TimeSpan.FromDays(1), burst: 20).Burst, Is.Zero);

    [TestCase(" ", 1, 1_000, null, "name")]
    [TestCase("api", -1, 1_000, null, "permits")]
    [TestCase("api", 1, 0, null, "period")]
    [TestCase("api", 1, 1_000, 0, "burst")]
    [TestCase("api", 0, 1_000, -1, "burst")]
    [TestCase("api", 10_000, 1_000, 9, "burst")]
    [TestCase("api", 1, 86_400_000, 40_000, "burst")]
    public void Limit_WithABadArgument_NamesIt(string name, int permits, int milliseconds, int? burst, string parameter) =>
        Assert.That(
            Assert
                .Catch<ArgumentException>(() => _ = new DistCacheRateLimit(name, permits, TimeSpan.FromMilliseconds(milliseconds), burst))!
                .ParamName,
            Is.EqualTo(parameter)
        );

    [Test]
    public async Task Buckets_WhenTheCacheIsCleared_Stay()
    {
        using var nodes = new LimitedCluster();
        await nodes[0].AcquireAsync(Limit, "ann", 10);
        await nodes.Cluster.Nodes[0].Engine.Data.Cleaner.ClearAsync(ReadOnlyMemory<byte>.Empty, CancellationToken.None);
        Assert.That(await nodes.CountAcquiredAsync(Limit, "ann", 3), Is.Zero);
    }

    [Test]
    public async Task Buckets_ThatAreFullAgain_LeaveNeitherEntriesNorTombstones()
    {
        using var nodes = new LimitedCluster();
        for (var i = 0; i < 100; i++)
        {
            await nodes[0].AcquireAsync(Limit, $"user{i}");
        }

        var stores = nodes.Cluster.Nodes.Select(static node => node.Store).ToArray();
        Assert.That(stores.Sum(static store => store.Statistics.Entries), Is.EqualTo(200));
        nodes.Time.Advance(Second);
        for (var i = 0; i < 100; i++)
        {
            var key = PartitionId.Of(Limit, $"user{i}").ToEntryKey();
            Assert.That(nodes.Cluster.Nodes.Select(node => node.Held(key)), Is.All.Null);
        }

        Assert.That(stores.Sum(static store => store.Statistics.Entries + store.Statistics.Tombstones), Is.Zero);
    }

    [Test]
    public async Task Partition_ThatTheNodeHasForgotten_IsStillCountedByItsLeader()
    {
        using var nodes = new LimitedCluster();
        var (busy, quiet) = (nodes[0].Create(Limit, "busy"), nodes[0].Create(Limit, "quiet"));
        _ = (await busy.AcquireAsync(10), await quiet.AcquireAsync(10));
        for (var i = 0; i < 2 * PartitionTable.GenerationSize; i++)
        {
            nodes[0].Create(Limit, $"{i}").AttemptAcquire();
            busy.AttemptAcquire();
        }

        Assert.That((busy.GetStatistics()!.TotalSuccessfulLeases, quiet.GetStatistics()!.TotalSuccessfulLeases), Is.EqualTo((1, 0)));
        Assert.That((await quiet.AcquireAsync()).IsAcquired, Is.False);
    }
}
