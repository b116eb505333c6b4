using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace DistCache.Integrations.Tests;

internal sealed class TenantClusterTests
{
    [Test]
    public async Task Tenant_OnAnotherNode_HasTheSameEntriesAndObjects([Values] Copying copying)
    {
        await using var cluster = await TestCluster.StartAsync(2, static services =>
            services.AddDistCacheHybridCache().AddSingleton(services)
        );
        await using var first = Tenant(0, "red");
        await using var second = Tenant(1, "red");
        await using var other = Tenant(1, "blue");
        await first.Get<IDistributedCache>().SetStringAsync("key", "entry");
        await first.Get<HybridCache>().SetAsync("key", "object");

        await other.Get<IDistCache>().ClearAsync("");
        await other.Get<HybridCache>().RemoveByTagAsync("*");

        Assert.That(await second.Get<IDistributedCache>().GetStringAsync("key"), Is.EqualTo("entry"));
        Assert.That(await second.Get<HybridCache>().GetOrCreateAsync("key", static _ => ValueTask.FromResult("")), Is.EqualTo("object"));

        ServiceProvider Tenant(int node, string name) =>
            new TenantHost(cluster[node].Application, cluster[node].Services.Get<IServiceCollection>(), copying).Tenant(name);
    }

    [Test]
    public async Task Tenant_InEachContainer_HasItsOwnKeys([Values] Container container)
    {
        var registrations = new ServiceCollection().AddDistCache();
        using var tenant = container.Build(services => services.Add(registrations).AddDistCacheTenant("red"));
        await using var host = registrations
            .AddSingleton(tenant.Services.Get<Microsoft.Extensions.Hosting.HostBuilderContext>())
            .BuildServiceProvider();
        await tenant.StartAsync();

        await tenant.Services.Get<IDistributedCache>().SetStringAsync("key", "red");

        Assert.That(await host.Get<IDistributedCache>().GetStringAsync("@tenant.red:key"), Is.EqualTo("red"));
    }
}
