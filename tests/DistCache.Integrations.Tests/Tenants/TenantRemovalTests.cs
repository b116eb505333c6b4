using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Integrations.Tests;

[CancelAfter(300_000)]
internal sealed class TenantRemovalTests
{
    [TestCase(null, "hybrid:", "new,old,old")]
    [TestCase(null, "hybrid:product:", "new,old,old")]
    [TestCase(null, "hybrid:order:", "old,old,old")]
    [TestCase(null, "hybrid/", "old,old,old")]
    [TestCase("a", "hybrid/a:product:", "new,old,old")]
    [TestCase("a", "hybrid:", "old,old,old")]
    [TestCase(null, "hybrid/@tenant.red2:", "old,old,old")]
    public async Task Clear_OfObjects_RemovesOnlyTheTenants(string? key, string prefix, string expected)
    {
        await using var host = await StartAsync();
        IServiceProvider[] all = [host.Tenant("red"), host.Tenant("red2"), host.Services];
        await ReadAsync("old");
        await all[0].Get<IDistributedCache>().SetStringAsync($"{prefix}plain", "old");

        await all[0].Get<IDistCache>().ClearAsync(prefix);

        Assert.That(string.Join(',', await ReadAsync("new")), Is.EqualTo(expected));
        Assert.That(await all[0].Get<IDistributedCache>().GetAsync($"{prefix}plain"), Is.Null);

        Task<string[]> ReadAsync(string text) =>
            Task.WhenAll(
                all.Select(one => one.Get<HybridCache>(key).GetOrCreateAsync("product:1", _ => ValueTask.FromResult(text)).AsTask())
            );
    }

    [TestCase("product:", 10_000)]
    [TestCase("hybrid:", 5_000)]
    public async Task ManyClears_NameTheirTenantToTheOthers(string prefix, int allowed)
    {
        await using var host = await StartAsync();
        var red = host.Tenant("red2").Get<IDistCache>();
        for (var i = 0; i < allowed; i++)
        {
            await red.ClearAsync($"{prefix}{i}:");
        }

        await red.ClearAsync($"{prefix}0:");
        foreach (var other in new[] { host.Tenant("red"), host.Services })
        {
            await Assert.ThatAsync(
                () => other.Get<IDistCache>().ClearAsync("more").AsTask(),
                Throws.InvalidOperationException.With.Message.Contains("red2")
            );
        }
    }

    [Test]
    public async Task ManyTagRemovals_NameTheirTenantOnce([Values(null, "a")] string? key)
    {
        await using var host = await StartAsync();
        var (red, blue) = (host.Tenant("red"), host.Tenant("blue").Get<HybridCache>());
        await red.Get<HybridCache>(key).RemoveByTagAsync(Enumerable.Range(0, 225_000 - 1).Select(static i => $"{i}"));
        for (var i = 0; i < 1_000; i++)
        {
            await blue.RemoveByTagAsync("same");
        }

        Assert.That(host.Events(164), Is.Empty);

        await red.Get<IOutputCacheStore>().EvictByTagAsync("page", default);
        await red.Get<HybridCache>(key).RemoveByTagAsync("more");

        Assert.That(host.Events(164), Has.One.Items.And.All.StartsWith("The tenant red has removed 225000 "));
    }

    private static Task<TenantHost> StartAsync() =>
        TenantHost.StartAsync(Copying.Descriptors, static services =>
            services.AddDistCacheHybridCache().AddKeyedDistCacheHybridCache("a").AddDistCacheOutputCache()
        );
}
