using Medallion.Threading;
using Microsoft.Extensions.DependencyInjection;
using ZiggyCreatures.Caching.Fusion;

namespace DistCache.Integrations.Tests;

internal sealed class RegistrationTests
{
    [Test]
    public void AddDistCacheDistributedLock_LeaseOutOfRange_ThrowsAtOnce([Values(-1, 0, 999, 3_600_001)] int milliseconds) =>
        Assert.That(
            () => new ServiceCollection().AddDistCacheDistributedLock(TimeSpan.FromMilliseconds(milliseconds)),
            Throws.TypeOf<ArgumentOutOfRangeException>().With.Message.Contains("1 second to 1 hour")
        );

    [Test]
    public async Task AddDistCacheDistributedLock_BeforeAddDistCache_ProvidesLocks([Values(1, 3_600)] int seconds)
    {
        await using var services = new ServiceCollection()
            .AddDistCacheDistributedLock(TimeSpan.FromSeconds(seconds))
            .AddDistCache()
            .BuildServiceProvider(validateScopes: true);
        await using var handle = await services.GetRequiredService<IDistributedLockProvider>().TryAcquireLockAsync("lock");
        Assert.That(handle?.GetFencingToken(), Is.Positive);
    }

    [Test]
    public void AddDistCacheDistributedLock_WithoutANode_NamesTheRemedy()
    {
        using var services = new ServiceCollection().AddDistCacheDistributedLock().BuildServiceProvider();
        Assert.That(
            services.GetService<IDistributedLockProvider>,
            Throws.InvalidOperationException.With.Message.Contains("Call builder.AddDistCache()")
        );
    }

    [Test]
    public void FusionCache_WithoutANode_NamesTheRemedy([Values] bool isBackplane)
    {
        var builder = new ServiceCollection().AddFusionCache();
        _ = isBackplane ? builder.WithDistCacheBackplane() : builder.WithDistCacheDistributedLocker();
        using var services = builder.Services.BuildServiceProvider();
        Assert.That(
            services.GetService<IFusionCache>,
            Throws.InvalidOperationException.With.Message.Contains("Call builder.AddDistCache()")
        );
    }
}
