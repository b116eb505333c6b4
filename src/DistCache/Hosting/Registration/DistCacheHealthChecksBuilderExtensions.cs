using DistCache.Hosting;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Adds a health check of the DistCache node.</summary>
public static class DistCacheHealthChecksBuilderExtensions
{
    /// <summary>
    /// Adds a health check of this process's node. It fails until the node has joined, and again when it leaves. It is degraded while the
    /// node has seeds but sees no other member, sees fewer members than <see cref="DistCache.ReplicationOptions.MinimumMembers"/>, or is
    /// importing entries that it owns.
    /// </summary>
    /// <param name="builder">The health checks of an application that has called <c>AddDistCache</c> on its services.</param>
    /// <param name="name">The name of the check.</param>
    /// <param name="failureStatus">The status that a failure reports; <see cref="HealthStatus.Unhealthy"/> if it is null.</param>
    /// <param name="tags">Tags to select the check, such as "ready".</param>
    /// <returns><paramref name="builder"/>.</returns>
    public static IHealthChecksBuilder AddDistCache(
        this IHealthChecksBuilder builder,
        string name = "distcache",
        HealthStatus? failureStatus = null,
        IEnumerable<string>? tags = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(name);
        return builder.Add(
            new HealthCheckRegistration(
                name,
                static services => ActivatorUtilities.CreateInstance<NodeHealthCheck>(services),
                failureStatus,
                tags
            )
        );
    }
}
