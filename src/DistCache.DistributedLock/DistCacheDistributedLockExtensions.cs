using DistCache;
using Medallion.Threading;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Connects the DistributedLock library to the node that <c>AddDistCache</c> registers.</summary>
public static class DistCacheDistributedLockExtensions
{
    /// <summary>Registers <see cref="DistCacheLockProvider"/> as the application's <see cref="IDistributedLockProvider"/>.</summary>
    /// <param name="services">The application's services. Call <c>AddDistCache</c> too, before or after this method.</param>
    /// <param name="lease">How long a lock outlives a holder that has crashed: 1 second to 1 hour, and 30 seconds by default.</param>
    /// <exception cref="ArgumentOutOfRangeException">The lease is too short or too long.</exception>
    public static IServiceCollection AddDistCacheDistributedLock(this IServiceCollection services, TimeSpan? lease = null)
    {
        ArgumentNullException.ThrowIfNull(services);
        DistCacheLockProvider.CheckLease(lease);

        // No node is added here. A node without a cluster's settings would grant every lock to every process.
        return services.AddSingleton<IDistributedLockProvider>(provider => new DistCacheLockProvider(
            provider.GetService<IDistCache>()
                ?? throw new InvalidOperationException(
                    $"{nameof(AddDistCacheDistributedLock)} needs a DistCache node, but none is registered. Call builder.AddDistCache()."
                ),
            lease
        ));
    }
}
