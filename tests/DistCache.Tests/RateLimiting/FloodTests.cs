using DistCache.Hosting;
using DistCache.RateLimiting;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.RateLimiting;

/// <summary>Clients invent partition keys, while the caches of three nodes are full.</summary>
[Category("Slow")]
internal sealed class FloodTests
{
    private const int Budget = 16 << 20;

    private static readonly DistCacheRateLimit SignIns = new("sign-ins", 5, TimeSpan.FromDays(1));
    private static readonly DistCacheRateLimit Resets = new("resets", 5, TimeSpan.FromDays(1));
    private static readonly DistCacheRateLimit Exports = new("exports", 9, TimeSpan.FromDays(1));

    [Test]
    public async Task Flood_OfAFullCache_TakesAboutATenthResetsNoShareAndSparesOtherLimits()
    {
        await using var cluster = await TestCluster.StartAsync(3, static services => services
                .AddDistCacheRateLimiter()
                .Configure<DistCacheOptions>(static options =>
                {
                    (options.Memory.SizeLimit, options.Memory.Eviction, options.Near.Enabled) = (Budget, Eviction.Lru, false);
                    options.Replication.Timeout = TimeSpan.FromSeconds(10);
                }));
        var stores = cluster.Nodes.Select(static node => node.Services.GetRequiredService<Node>().Engine.Context.Store).ToArray();
        var limiters = cluster[0].Services.GetRequiredService<DistCacheRateLimiters>();
        var callers = new ParallelOptions { MaxDegreeOfParallelism = 32 };
        await Parallel.ForAsync(0, 30_000, callers, async (i, token) => await cluster[0].Cache.SetAsync($"{i}", new byte[1_000], token));
        Assert.That(stores.Select(static store => store.Statistics.EvictedForSize), Is.All.Positive);
        var before = CountEntries();
        await limiters.AcquireAsync(Exports, "early");

        // Each node now has a tenth of buckets, so the later partitions of that limit get this node's share.
        var refused = await FloodAsync("first", 50_000);
        var first = (await CountAsync(SignIns, "ann"), await CountAsync(Exports, "ann"));
        refused += await FloodAsync("second", 3 * PartitionTable.GenerationSize);
        var second = (await CountAsync(SignIns, "ann"), await CountAsync(Exports, "ann"));

        using var all = Assert.EnterMultipleScope();
        TestContext.Out.WriteLine($"{CountEntries()} of {before} entries are left, and {refused} new partitions were refused.");
        Assert.That((first, second, await CountAsync(Exports, "bob")), Is.EqualTo(((2, 9), (0, 0), 9)));
        Assert.That(await CountAsync(Resets, "ann"), Is.EqualTo(5), "Another limit has the same numbers.");
        Assert.That(await CountAsync(Exports, "early"), Is.EqualTo(8), "This bucket is older than the flood.");
        Assert.That(refused, Is.LessThan(10));
        Assert.That(stores.Select(static store => store.Memory!.Capped.Bytes), Is.All.InRange(0.099 * Budget, 0.12 * Budget));
        Assert.That(CountEntries(), Is.InRange(0.8 * before, 0.92 * before));

        await FloodAsync("third", 50_000, Resets);
        Assert.That(
            (await CountAsync(SignIns, "eve"), await CountAsync(Resets, "eve"), await CountAsync(Exports, "eve")),
            Is.EqualTo((2, 2, 9))
        );

        limiters = limiters.ForTenant("other");
        Assert.That(await CountAsync(SignIns, "eve"), Is.EqualTo(5), "A tenant's limit has its own room.");

        int CountEntries()
        {
            var count = 0;
            foreach (var node in cluster.Nodes)
            {
                var entries = node.Services.GetRequiredService<Node>().Engine.Entries;
                entries.ScanHere((key, _, _) => count += DistCache.Entries.KeySpaces.RateLimit.Contains(key) ? 0 : 1, onlyAsPrimary: false);
            }

            return count;
        }

        async Task<int> FloodAsync(string name, int partitions, DistCacheRateLimit? limit = null)
        {
            var refusals = 0;
            await Parallel.ForAsync(0, partitions, callers, async (i, token) =>
                Interlocked.Add(ref refusals, (await limiters.AcquireAsync(limit ?? SignIns, $"{name}{i}", 1, token)).IsAcquired ? 0 : 1)
            );
            return refusals;
        }

        async Task<int> CountAsync(DistCacheRateLimit limit, string key)
        {
            var acquired = 0;
            for (var i = 0; i < 20; i++)
            {
                acquired += (await limiters.AcquireAsync(limit, key)).IsAcquired ? 1 : 0;
            }

            return acquired;
        }
    }
}
