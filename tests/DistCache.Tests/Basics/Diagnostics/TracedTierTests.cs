using DistCache.HybridExtensions;
using DistCache.Tests.Hosting;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using static DistCache.Tests.Diagnostics.TraceCollector;

namespace DistCache.Tests.Diagnostics;

/// <summary>The tiers that need whole nodes: a disk, or leases over real connections.</summary>
[NonParallelizable]
internal sealed class TracedTierTests : TierTest
{
    [Test]
    public async Task Get_OfAValueOnDisk_NamesTheDisk()
    {
        var node = await StartAsync();
        await node.Cache().SetAsync("k", ValueOf(1));
        await PushToDiskAsync(node, "k");

        Assert.That(await DescribeAsync(() => node.Cache().GetAsync("k")), Is.EqualTo(["get hit disk"]));
    }

    [Test]
    public async Task Get_OfAnObjectThatNeedsNoRead_NamesTheL1Cache([Values] bool isLocalOnly)
    {
        var node = await StartAsync(add: static services => services.AddDistCacheHybridCache());
        var cache = node.GetRequiredService<HybridCache>();
        var options = new HybridCacheEntryOptions { Flags = isLocalOnly ? HybridCacheEntryFlags.DisableDistributedCache : null };

        // The second call may read the entry, to confirm the object that the first call has made.
        await GetAsync();
        await GetAsync();

        Assert.That(await DescribeAsync(GetAsync), Is.EqualTo(["get hit l1"]));

        async Task GetAsync() => await cache.GetOrCreateAsync("k", static _ => ValueTask.FromResult("v"), options);
    }

    [Test]
    public async Task HybridExtensions_OnAMissAndOnHits_AreTracedAsGetOrCreate()
    {
        var node = await StartAsync(add: static services => services.AddDistCacheHybridCache());
        var cache = node.GetRequiredService<HybridCache>();
        for (var round = 0; round < 3; round++)
        {
            var probed = await DescribeAsync(() => cache.TryGetAsync<int>("probed").AsTask());
            await cache.SetAsync(round == 0 ? "probed" : "other", 1);
            var single = await DescribeAsync(() => cache.GetOrCreateAsync("single", static _ => ValueTask.FromResult(1)).AsTask());
            var decided = await DescribeAsync(() => cache.GetOrCreateAsync("decided", static (_, _) => ValueTask.FromResult(1)).AsTask());
            var many = await DescribeAsync(() =>
                cache
                    .GetOrCreateManyAsync(
                        [1, 2],
                        static id => $"{id}",
                        static (ids, _) => Task.FromResult(ids.ToDictionary(static id => id))
                    )
                    .AsTask()
            );

            Assert.That(single, Is.Not.Empty);
            Assert.That(probed, Is.EqualTo(single.Take(1)));
            Assert.That(decided, Is.EqualTo(single));
            Assert.That(many, Is.EquivalentTo(single.Concat(single)));
        }
    }

    [Test]
    public async Task EvictByTag_OfTheOutputCache_IsTraced()
    {
        var node = await StartAsync(add: static services => services.AddDistCacheOutputCache());
        var pages = node.GetRequiredService<IOutputCacheStore>();

        Assert.That(await DescribeAsync(() => pages.EvictByTagAsync("tag", default).AsTask()), Is.EqualTo(["remove_by_tag ok"]));
    }

    [Test]
    [Category("Slow")]
    public async Task Gets_UnderALease_NameTheReplicaAndTheNearCopy()
    {
        await using var cluster = await ReplicaReadClusterTests.StartAsync(3);
        var (reader, view) = (cluster[0], cluster[0].Cluster.View);
        var self = view.Members.Single(static member => member.IsSelf).NodeName;
        var keys = Enumerable.Range(0, 10_000).Select(static i => $"traced:{i}");

        foreach (var (place, tier) in new[] { (1, "replica"), (-1, "near") })
        {
            var key = keys.First(key => view.OwnersOf(key).ToList().IndexOf(self) == place);
            await cluster[1].Cache.SetAsync(key, [1]);

            // The primary answers until it has granted a lease.
            await Wait.UntilAsync(async () => (await DescribeAsync(() => reader.Cache.GetAsync(key))).Contains($"get hit {tier}"), tier);
            await Wait.UntilAsync(
                async () =>
                    (await DescribeAsync(() => Task.WhenAll(reader.Cache.GetAsync(key), reader.Cache.RefreshAsync(key)))).Contains(
                        $"refresh ok {tier}"
                    ),
                tier
            );
        }
    }
}
