using DistCache.HybridExtensions;
using Microsoft.Extensions.Caching.Hybrid;
using static Microsoft.Extensions.Caching.Hybrid.HybridCacheEntryFlags;

namespace DistCache.Tests.Hybrid.Extensions;

/// <summary>What the extension methods promise on every implementation.</summary>
[TestFixture(CacheKind.Ours)]
[TestFixture(CacheKind.Keyed)]
[TestFixture(CacheKind.Decorated)]
[TestFixture(CacheKind.Microsofts)]
[TestFixture(CacheKind.DecoratedMicrosofts)]
internal sealed class AnyCacheTests(CacheKind kind) : ExtensionTest(kind)
{
    [Test]
    public async Task TryGet_DefaultValues_DifferFromAMiss([Values(None, DisableLocalCacheWrite)] HybridCacheEntryFlags flags)
    {
        await Cache.SetAsync<Uri?>("null", null, new() { Flags = flags });
        await Cache.SetAsync("zero", 0, new() { Flags = flags });
        Assert.That(await Cache.TryGetAsync<Uri>("null"), Is.EqualTo((true, (Uri?)null)));
        Assert.That(await Cache.TryGetAsync<int>("zero"), Is.EqualTo((true, 0)));
        Assert.That(await Cache.TryGetAsync<int>("absent"), Is.EqualTo((false, 0)));
        Assert.That(await Cache.TryGetAsync<int>(new string('k', 5_000)), Is.EqualTo((false, 0)));
    }

    [Test]
    public async Task TryGet_ConcurrentMisses_AllMissAndCacheNothing()
    {
        Assert.That(await Task.WhenAll(Enumerable.Range(0, 200).Select(_ => HasAsync("k"))), Has.All.False);
        Assert.That(await GetAsync("k", "made"), Is.EqualTo("made"));
    }

    [Test]
    public async Task TryGet_WhileAFactoryRuns_MissesAtOnce()
    {
        var gate = new Gate();
        var running = DecideAsync("made", gate: gate);
        await gate.ReachedAsync();
        Assert.That(await HasAsync("k1"), Is.False);
        gate.Open();
        await running;
        Assert.That(await HasAsync("k1"), Is.True);
    }

    [Test]
    public async Task Many_CachedDuplicateAndOmittedIds_LoadsEachMissingIdOnceAndKeepsTheOrder()
    {
        await Cache.SetAsync("k2", "set");
        Assert.That(await GetManyAsync([]), Is.Empty);
        Assert.That(Chunks, Is.Empty);
        Assert.That((await GetManyAsync([3, 2, -1, 1, 3])).Values, Is.EqualTo(["v3", "set", "v1"]));
        Assert.That(Loaded, Is.EquivalentTo([3, -1, 1]));
        Assert.That(await GetAsync("k1", "own"), Is.EqualTo("v1"));
        Assert.That(await GetAsync("k-1", "own"), Is.EqualTo("own"));
    }

    [Test]
    public async Task Many_RemovedTag_ReloadsOnlyItsObject()
    {
        await GetManyAsync([1, 2]);
        Time.Advance(TimeSpan.FromSeconds(1));
        await Cache.RemoveByTagAsync("t2");
        await GetManyAsync([1, 2]);
        Assert.That(Loaded, Is.EquivalentTo([1, 2, 2]));
    }

    [Test]
    [Category("Slow")]
    public async Task Many_TenThousandIds_LoadsBoundedChunksOneAtATime()
    {
        var running = 0;
        var objects = await GetManyAsync(Enumerable.Range(0, 10_000), async _ =>
        {
            Assert.That(Interlocked.Increment(ref running), Is.EqualTo(1));
            await Task.Yield();
            Interlocked.Decrement(ref running);
        });
        Assert.That(objects.Keys, Is.EqualTo(Enumerable.Range(0, 10_000)));
        Assert.That(Loaded, Has.Length.EqualTo(10_000));
        Assert.That(Chunks.Max(static chunk => chunk.Length), Is.EqualTo(128));
    }

    [Test]
    public async Task Many_BesideASlowBatch_LoadsItsOwnIdsFirstAndSharesTheRest()
    {
        var gate = new Gate();
        var slow = GetManyAsync([1], gate.PassAsync);
        await gate.ReachedAsync();
        var (single, other) = (GetAsync("k1", "own"), GetManyAsync([1, 2]));
        await Wait.UntilAsync(() => Loaded.Contains(2));
        gate.Open();
        await slow;
        Assert.That((await other).Values, Is.EqualTo(["v1", "v2"]));
        Assert.That(await single, Is.EqualTo("v1"));
        Assert.That(Loaded, Is.EqualTo([1, 2]));
    }

    [Test]
    public async Task Many_OmittedIdThatAnotherBatchAwaits_CancelsNeitherBatch([Values] bool hasTimeout)
    {
        Configure = options => options.FactoryTimeout = hasTimeout ? TestTimeout.Time : null;
        var gate = new Gate();
        var first = GetManyAsync([-1], gate.PassAsync);
        await gate.ReachedAsync();
        var second = GetManyAsync([-1]);
        gate.Open();
        Assert.That(await Task.WhenAll(first, second), Has.All.Empty);
        Assert.That(Loaded, Is.EqualTo([-1]));
    }

    [Test]
    public async Task Many_FactoryThrows_ThrowsThatAndFreesTheKeys()
    {
        var failure = new IOException();
        await Assert.ThatAsync(() => GetManyAsync(Enumerable.Range(0, 300), _ => throw failure), Throws.Exception.SameAs(failure));
        Assert.That(Loaded, Has.All.LessThan(128));
        Assert.That(await GetManyAsync(Enumerable.Range(0, 300)), Has.Count.EqualTo(300));
    }

    [Test]
    public async Task Many_Cancelled_CancelsTheFactory()
    {
        using var cancellation = new CancellationTokenSource();
        var gate = new Gate();
        var call = GetManyAsync([1, 2], gate.PassAsync, token: cancellation.Token);
        var token = await gate.ReachedAsync();
        await cancellation.CancelAsync();
        await Assert.ThatAsync(
            () => call,
            Throws.TypeOf<OperationCanceledException>().With.Property("CancellationToken").EqualTo(cancellation.Token)
        );
        await Wait.UntilAsync(() => token.IsCancellationRequested);
    }

    [Test]
    public async Task Many_CancelledWhileASingleCallWaits_StillServesThatCall()
    {
        using var cancellation = new CancellationTokenSource();
        var gate = new Gate();
        var call = GetManyAsync([1], gate.PassAsync, token: cancellation.Token);
        await gate.ReachedAsync();
        var single = GetAsync("k1", "own");
        await cancellation.CancelAsync();
        await Assert.ThatAsync(() => call, Throws.TypeOf<OperationCanceledException>());
        gate.Open();
        Assert.That(await single, Is.EqualTo("v1"));
    }

    [Test]
    public async Task Many_WithoutUnderlyingData_ReturnsOnlyCachedObjects()
    {
        await Cache.SetAsync("k2", "set");
        Assert.That((await GetManyAsync([1, 2], options: new() { Flags = DisableUnderlyingData })).Keys, Is.EqualTo([2]));
        Assert.That(Chunks, Is.Empty);
    }

    [Test]
    public async Task Many_NullIdOrResult_NamesTheRemedy()
    {
        Task GetNullAsync(string id) =>
            Cache.GetOrCreateManyAsync([id], static id => id, static (_, _) => Task.FromResult<Dictionary<string, int>>(null!)).AsTask();
        await Assert.ThatAsync(() => GetNullAsync(null!), Throws.ArgumentException.With.Message.Contains("Remove the null IDs"));
        await Assert.ThatAsync(() => GetNullAsync("a"), Throws.InvalidOperationException.With.Message.Contains("empty dictionary"));
    }

    [Test]
    public async Task AmbientTenant_OfTheCaller_ReachesTheBatchFactoryAndTheDecorator()
    {
        PrefixingCache.Tenant.Value = "a";
        string? seen = null;
        await GetManyAsync([2], _ => Task.FromResult(seen = PrefixingCache.Tenant.Value));
        await DecideAsync("made");
        Assert.That((seen, await HasAsync("k1"), await HasAsync("k2")), Is.EqualTo(("a", true, true)));
    }

    [Test]
    public async Task Context_Expiration_ReplacesTheDefault([Values(1, 7)] int minutes)
    {
        await DecideAsync("old", context => context.Expiration = TimeSpan.FromMinutes(minutes));
        Time.Advance(TimeSpan.FromMinutes(minutes) - TimeSpan.FromSeconds(1));
        Assert.That(await DecideAsync("new"), Is.EqualTo("old"));
        Time.Advance(TimeSpan.FromSeconds(2));
        Assert.That(await DecideAsync("new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task Context_SlidingExpiration_EndsAnUnusedObject([Values(null, 1, 7)] int? minutes)
    {
        await DecideAsync("old", context =>
            (context.SlidingExpiration, context.Expiration) = (TimeSpan.FromMinutes(2), minutes * TimeSpan.FromMinutes(1))
        );
        Assert.That(await DecideAsync("new"), Is.EqualTo("old"));
        Time.Advance(TimeSpan.FromMinutes(Math.Min(2, minutes ?? 2)) + TimeSpan.FromSeconds(1));
        Assert.That(await DecideAsync("new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task Context_Tags_JoinThoseOfTheCall([Values("t1", "late", "other")] string removed)
    {
        await DecideAsync("old", static context => context.Tags.Add("late"));
        Time.Advance(TimeSpan.FromSeconds(1));
        await Cache.RemoveByTagAsync(removed);
        Assert.That(await DecideAsync("new"), Is.EqualTo(removed == "other" ? "old" : "new"));
    }

    [Test]
    public async Task Context_NotToBeCached_IsOnlyReturned()
    {
        Assert.That(await DecideAsync("a", static context => context.DoNotCache()), Is.EqualTo("a"));
        Assert.That(await DecideAsync("b", static context => context.Expiration = TimeSpan.FromSeconds(-1)), Is.EqualTo("b"));
        Assert.That(
            await DecideAsync("c", static context => context.Flags |= DisableLocalCache | DisableDistributedCache),
            Is.EqualTo("c")
        );
        Assert.That(await HasAsync("k1"), Is.False);
    }

    [Test]
    public async Task DefaultFlags_ThatDisableWrites_Apply()
    {
        Defaults = new() { Flags = DisableLocalCacheWrite | DisableDistributedCacheWrite };
        await DecideAsync("made", static context => context.Expiration = TimeSpan.FromHours(1));
        await GetManyAsync([2]);
        Assert.That((await HasAsync("k1"), await HasAsync("k2")), Is.EqualTo((false, false)));
    }
}
