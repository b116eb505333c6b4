using System.Collections.Concurrent;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace DistCache.Integrations.Tests;

/// <summary>The shared cases on three nodes, and the deliberate differences from Redis.</summary>
[Category("Slow")]
internal sealed class DistCacheFusionCacheTests : FusionCacheCases
{
    /// <summary>Stands for a notification that the network has lost.</summary>
    private static readonly FusionCacheEntryOptions Unannounced = new(TimeSpan.FromHours(1)) { SkipBackplaneNotifications = true };

    private TestCluster<IHost> _cluster = null!;

    [OneTimeSetUp]
    public async Task StartClusterAsync() => _cluster = await TestCluster.StartAsync(3);

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        DisposeCaches();
        await _cluster.DisposeAsync();
    }

    [Test]
    [NonParallelizable] // A reported loss would hide a missing notification from the other tests.
    public async Task LostNotifications_AreMadeUpFor()
    {
        var (written, tagged, cleared, expired) = (await StartAsync(), await StartAsync(), await StartAsync(), await StartAsync());
        foreach (var caches in new[] { written, tagged, cleared, expired })
        {
            await caches[0].Cache.SetAsync("key", "old", Unannounced, ["tag"]);
            Assert.That(await caches[1].ReadAsync("key"), Is.EqualTo("old"));
        }

        await written[0].Cache.SetAsync("key", "new", Unannounced);
        await tagged[0].Cache.RemoveByTagAsync("tag", Unannounced);
        await cleared[0].Cache.ClearAsync(allowFailSafe: false, Unannounced);
        await expired[0].Cache.ClearAsync(allowFailSafe: true, Unannounced);
        await ReportLossAsync();

        await written[1].WaitForAsync("key", "new");
        await Task.WhenAll(new[] { tagged, cleared, expired }.Select(static caches => caches[1].WaitForAsync("key", null)));
    }

    [Test]
    [NonParallelizable]
    public async Task ReportedLoss_KeepsAWriteThatWaitsForAutoRecovery()
    {
        var caches = await StartAsync();
        await caches[0].Cache.SetAsync("key", "old");
        caches[0].SecondLevel.FailsWrites = true;
        await caches[0].Cache.SetAsync("key", "new");
        caches[0].Received.Clear();
        await ReportLossAsync();
        await Wait.UntilAsync(() => caches[0].Received.Any(static message => message.CacheKey!.EndsWith(":key", StringComparison.Ordinal)));

        caches[0].SecondLevel.FailsWrites = false;
        await caches[1].WaitForAsync("key", "new");
    }

    [Test]
    [NonParallelizable]
    public async Task ReportedLoss_WithAMemoryCacheOfTheApplication_DropsOnlyTheEntriesOfFusionCache()
    {
        Action<IFusionCacheBuilder, IMemoryCache>[] choices =
        [
            static (builder, memory) => builder.WithMemoryCache(memory),
            static (builder, memory) => builder.WithMemoryCache(_ => memory),
            static (builder, memory) => builder.WithRegisteredMemoryCache().Services.AddSingleton(memory),
            static (builder, memory) => builder.WithRegisteredKeyedMemoryCache("L1").Services.AddKeyedSingleton("L1", memory),
        ];
        using var shared = new MemoryCache(new MemoryCacheOptions());
        List<string> prefixes = [];
        foreach (var choose in choices)
        {
            var cache = (await StartAsync(builder => choose(builder, shared)))[0].Cache;
            await cache.SetAsync("key", "value", Unannounced);
            shared.Set($"{cache.CacheName}:own", "kept");
            prefixes.Add(cache.CacheName);
        }

        Assert.That(prefixes.Select(prefix => shared.Get($"{prefix}:key")), Has.None.Null);
        await ReportLossAsync();
        await Wait.UntilAsync(() => prefixes.All(prefix => shared.Get($"{prefix}:key") is null));
        Assert.That(prefixes.Select(prefix => shared.Get($"{prefix}:own")), Is.All.EqualTo("kept"));
    }

    [Test]
    public async Task MemoryCache_ThatCannotBeListed_IsUsedWithAWarning()
    {
        var log = new FakeLogCollector();
        var caches = await StartAsync(builder =>
            builder
                .WithMemoryCache(new WrappedMemoryCache())
                .Services.AddLogging(logging => logging.AddProvider(new FakeLoggerProvider(log)))
        );
        await caches[1].Cache.SetAsync("key", "old");
        await caches[0].Cache.SetAsync("key", "new");
        await caches[1].WaitForAsync("key", "new");
        Assert.That(
            log.GetSnapshot().Where(static record => record.Category == "DistCache.FusionCache").Select(static record => record.Message),
            Has.Exactly(3).Items.And.All.Contain(nameof(WrappedMemoryCache))
        );
    }

    [Test]
    public async Task Notification_ThatFusionCacheFailsToHandle_IsLogged()
    {
        var log = new FakeLogCollector();
        var instance = (
            await StartAsync(builder =>
                builder
                    .WithMemoryCache(new WrappedMemoryCache { FailsRemovals = true })
                    .Services.AddLogging(logging => logging.AddProvider(new FakeLoggerProvider(log)))
            )
        )[1];
        var removal = BackplaneMessage.ToByteArray(BackplaneMessage.CreateForEntryRemove("other", "key", 7));
        await _cluster[0].Cluster.PublishAsync($"{instance.Cache.CacheName}.Backplane:v2", removal);
        await Wait.UntilAsync(() =>
            log.GetSnapshot().Any(static record => record is { Category: "DistCache.FusionCache", Id.Id: 2, Exception: IOException })
        );
    }

    /// <summary>An application that has copied the backplane of release 0.2 uses this channel and this encoding too.</summary>
    [Test]
    public async Task Channel_HasTheNameAndEncodingOfFusionCache_AndSurvivesAMalformedMessage()
    {
        var instance = (await StartAsync())[1];
        var channel = $"{instance.Cache.CacheName}.Backplane:v2";
        await _cluster[0].Cluster.PublishAsync(channel, new byte[] { 0, 255, 255 });
        await _cluster[0]
            .Cluster.PublishAsync(channel, BackplaneMessage.ToByteArray(BackplaneMessage.CreateForEntryRemove("other", "key", 7)));
        await Wait.UntilAsync(() => instance.Received.Any(static message => message is { SourceId: "other", CacheKey: "key" }));
    }

    [Test]
    public async Task Lock_ThatFusionCacheForgetsAfterAFailedWrite_IsReleased()
    {
        var (name, locks) = (Calls.NewName(), new ConcurrentBag<object?>());
        using var failing = await CreateAsync(0, name, builder =>
        {
            var create = builder.DistributedLockerFactory!;
            builder.WithDistributedLocker(services => new LockKeeper(create(services), locks));
        });
        using var next = await CreateAsync(1, name, static _ => { });
        failing.SecondLevel.FailsWrites = true;

        Assert.That(await LoadAsync(failing, "unsaved"), Is.EqualTo("unsaved"));
        Assert.That(await LoadAsync(next, "next"), Is.EqualTo("next"));
        Assert.That(locks, Has.Some.InstanceOf<CacheLock>());
    }

    [Test]
    public async Task Lock_OfAFactoryThatRunsLong_IsKept()
    {
        var caches = await StartAsync();
        var (result, holder) = await HoldFactoryAsync(caches[0]);
        var waiter = LoadAsync(caches[1], "second");
        var impatient = LoadAsync(caches[2], "third", static entry =>
            entry.SetDistributedLockTimeout(TimeSpan.FromSeconds(6)).SkipDistributedCacheWrite = true
        );
        Assert.That(await impatient, Is.EqualTo("third"));
        Assert.That(waiter.IsCompleted, Is.False);
        result.SetResult("late");
        Assert.That(await Task.WhenAll(holder, waiter), Is.All.EqualTo("late"));
    }

    [Test]
    public async Task GetOrSet_KeyTooLongForTheCluster_RunsTheFactoryWithoutALock()
    {
        var caches = await StartAsync(static builder =>
            builder.WithDefaultEntryOptions(static entry => entry.ReThrowDistributedLockerExceptions = false)
        );
        foreach (var instance in caches)
        {
            var own = instance.Cache.InstanceId;
            Assert.That(await instance.Cache.GetOrSetAsync(new string('k', 5_000), _ => Task.FromResult(own)), Is.EqualTo(own));
        }
    }

    [Test]
    public async Task GetOrSet_ClusterLosesItsMajorityDuringTheWait_RunsTheFactoryWithoutALock()
    {
        await using var cluster = await TestCluster.StartAsync(2, static services =>
            services.Configure<DistCacheOptions>(static options =>
                (options.Replication.MinimumMembers, options.Replication.Timeout) = (2, TimeSpan.FromSeconds(5))
            )
        );
        using var instance = Create(cluster[0], "minority", static builder =>
            builder.WithDefaultEntryOptions(static entry => entry.ReThrowDistributedLockerExceptions = false)
        );
        var locks = cluster[0].Services.GetRequiredService<IDistCache>();
        await using var holder = await locks.TryLockAsync("minority:key:lock", TimeSpan.FromHours(1));
        var waiter = LoadAsync(instance, "own");
        Assert.That(await Task.WhenAny(waiter, Task.Delay(TimeSpan.FromMilliseconds(500))), Is.Not.SameAs(waiter));

        await cluster.StopNodeAsync(cluster[1]);
        Assert.That(await waiter, Is.EqualTo("own"));
    }

    protected override Task<FusionInstance> CreateAsync(int instance, string name, Action<IFusionCacheBuilder> configure) =>
        Task.FromResult(Create(_cluster[instance], name, configure));

    private static FusionInstance Create(TestNode<IHost> node, string name, Action<IFusionCacheBuilder> configure) =>
        new(name, node.Cache, builder =>
        {
            builder.Services.AddSingleton(node.Cluster).AddSingleton(node.Services.GetRequiredService<IDistCache>());
            configure(builder.WithDistCacheBackplane().WithDistCacheDistributedLocker());
        });

    /// <summary>When a node leaves, every subscriber is told that messages may have been lost.</summary>
    private async Task ReportLossAsync() => await _cluster.StopNodeAsync(await _cluster.AddNodeAsync());

    private sealed class WrappedMemoryCache : IMemoryCache
    {
        private readonly MemoryCache _inner = new(new MemoryCacheOptions());

        public bool FailsRemovals { get; init; }

        public bool TryGetValue(object key, out object? value) => _inner.TryGetValue(key, out value);

        public ICacheEntry CreateEntry(object key) => _inner.CreateEntry(key);

        public void Remove(object key) => _inner.Remove(FailsRemovals ? throw new IOException("The test fails this removal.") : key);

        public void Dispose() => _inner.Dispose();
    }
}
