using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.ClusterTests;

/// <summary>With a later version of Microsoft's package than the one that the library brings.</summary>
[Parallelizable]
internal sealed class HybridRegistrationTests
{
    [Test]
    public void AddHybridCache_BehindAddDistCache_IsMicrosofts()
    {
        Assert.That(TypeOf(static services => services.AddDistCache(static _ => { }).AddHybridCache()), Does.StartWith("Microsoft."));
        Assert.That(
            TypeOf(static services => services.AddDistCache(static _ => { }).AddDistCacheHybridCache()),
            Does.StartWith("DistCache.")
        );
        Assert.That(TypeOf(static services => services.AddDistCacheHybridCache().AddHybridCache()), Does.StartWith("DistCache."));
        Assert.That(TypeOf(static services => services.AddHybridCache().Services.AddDistCacheHybridCache()), Does.StartWith("DistCache."));

        static string TypeOf(Action<IServiceCollection> add)
        {
            var services = new ServiceCollection();
            add(services);
            using var provider = services.BuildServiceProvider();
            return provider.GetRequiredService<HybridCache>().GetType().FullName!;
        }
    }
}
