using DistCache.HybridExtensions;
using DistCache.Tests.Hosting;
using DistCache.Tests.Membership;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Hybrid;

[Category("Slow")]
internal sealed class ManyTagsTests
{
    [Test]
    public async Task Cart_Survives200000RemovedTags_AndIsNotInvalidatedSilentlyByMore()
    {
        var log = new LineLogger();
        using var host = NodeRegistration.BuildHost(seed: null, log, add: static services => services.AddDistCacheHybridCache());
        await host.StartAsync();
        var cache = host.Services.GetRequiredService<HybridCache>();
        await cache.SetAsync("cart", "3 items", tags: ["carts"]);
        await cache.SetAsync("price", "5", tags: ["products", "user:229999"]);
        await RemoveAsync(0, 200_000);
        Assert.That((await cache.TryGetAsync<string>("cart")).Found, Is.True);

        await RemoveAsync(200_000, 30_000);
        Assert.That((await cache.TryGetAsync<string>("price")).Found, Is.False);
        Assert.That(await CountReportsAsync(), Is.EqualTo((0, 0)), "Its own tag was removed.");

        Assert.That((await cache.TryGetAsync<string>("cart")).Found, Is.False);
        Assert.That(await CountReportsAsync(), Is.EqualTo((1, 1)));

        async Task RemoveAsync(int first, int count)
        {
            foreach (var tags in Enumerable.Range(first, count).Select(static user => $"user:{user}").Chunk(1_000))
            {
                await cache.RemoveByTagAsync(tags);
            }
        }

        async Task<(int Warnings, int Notes)> CountReportsAsync() =>
            (
                log.Lines.Count(static line => line.Contains("different tags were removed", StringComparison.Ordinal)),
                (await host.Services.GetRequiredService<DistCacheAdmin>().ReadReportAsync(TestTimeout.Time))
                    .Members.Single()
                    .Details!.Problems!.Count(static problem => problem is { Id: "too-many-tags", IsNote: true })
            );
    }
}
