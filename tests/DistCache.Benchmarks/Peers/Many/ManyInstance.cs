using DistCache.Benchmarks.Fault;
using DistCache.Benchmarks.Fault.Deploy;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Locking.Distributed.Redis;

namespace DistCache.Benchmarks.Peers.Many;

/// <summary>A <see cref="DeployInstance"/> with a HybridCache for each <see cref="PageCache"/>.</summary>
internal static class ManyInstance
{
    public static readonly string[] Command = ["peer", "many-instance"];

    public static void Serve(Arguments arguments)
    {
        var (setup, index) = (new DeploySetup(arguments), arguments.Number("index", 0));
        using var redis = CreateRedisCaches(arguments);
        var builder = DeployInstance.CreateBuilder(arguments, setup, FaultNode.NameOf(index));
        builder.Services.AddDistCacheHybridCache();
        using var host = builder.Build();
        host.Start();
        var instance = new DeployInstance(host.Services, setup, index);
        DeployInstance.FollowOrders(host, DoAsync);

        async Task<object> DoAsync(DeployOrder order) =>
            order.Step switch
            {
                DeployStep.WritePage => await new PageCalls(CacheOf(order.Page!), order.Page!).WriteAsync(),
                DeployStep.ReadPage => await new PageCalls(CacheOf(order.Page!), order.Page!).ReadAsync(),
                _ => await instance.DoAsync(order),
            };

        HybridCache CacheOf(Page page) =>
            page.Cache switch
            {
                PageCache.Batch or PageCache.Singles => host.Services.GetRequiredService<HybridCache>(),
                PageCache.Microsoft => redis.GetRequiredService<HybridCache>(),
                _ => redis.GetRequiredKeyedService<HybridCache>(page.Cache),
            };
    }

    private static ServiceProvider CreateRedisCaches(Arguments arguments)
    {
        var services = RedisSide.ClientServices(arguments.Text("redis", ""), arguments.Text("redis-certificate", ""));
        services.AddHybridCache();
        AddFusion(PageCache.Fusion);
        AddFusion(PageCache.FusionWithLocker).WithDistributedLocker(CreateLocker);

        // The locker has a second connection, which can also keep a thread of the pool waiting for its backlog.
        ThreadPool.SetMinThreads(Environment.ProcessorCount + 2, 1);
        return services.BuildServiceProvider();

        IFusionCacheBuilder AddFusion(PageCache cache) =>
            services.AddFusionCache($"{cache}").WithSystemTextJsonSerializer().WithRegisteredDistributedCache().AsKeyedHybridCache(cache);
    }

    private static RedisDistributedLocker CreateLocker(IServiceProvider services)
    {
        var client = services.GetRequiredService<IOptions<RedisCacheOptions>>().Value.ConfigurationOptions;
        return new(new RedisDistributedLockerOptions { ConfigurationOptions = client });
    }
}
