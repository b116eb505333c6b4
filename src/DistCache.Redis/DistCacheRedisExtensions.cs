using DistCache;
using DistCache.Caches;
using DistCache.Protocol;
using DistCache.Redis;
using Microsoft.Extensions.Hosting;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Opens a Redis port on a DistCache node.</summary>
public static class DistCacheRedisExtensions
{
    /// <summary>
    /// Lets Redis clients in any language use the cluster through this node. Clients that support Redis Cluster discover the other nodes
    /// and go straight to the leader of a key. For other clients, each node serves all keys.
    /// </summary>
    /// <param name="services">The services of the application, which also call <c>AddDistCache</c>.</param>
    /// <param name="listen">The address to listen on, such as <c>127.0.0.1:6379</c>. Port 0 lets the system choose.</param>
    /// <param name="configure">Sets password, certificate and limits.</param>
    /// <exception cref="ArgumentException">The address or an option is wrong.</exception>
    public static IServiceCollection AddDistCacheRedisPort(
        this IServiceCollection services,
        string listen,
        Action<RedisPortOptions>? configure = null
    )
    {
        ArgumentNullException.ThrowIfNull(services);
        ArgumentNullException.ThrowIfNull(listen);
        if (!PeerAddress.TryParse(listen, out var address))
        {
            throw new ArgumentException(
                $"\"{listen}\" is no address to listen on. Use a host and a port, such as 127.0.0.1:6379.",
                nameof(listen)
            );
        }

        var options = new RedisPortOptions();
        configure?.Invoke(options);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.MaximumConnections, 1, nameof(RedisPortOptions.MaximumConnections));
        ArgumentOutOfRangeException.ThrowIfEqual(options.Password, "", nameof(RedisPortOptions.Password));
        if (options.Advertise is { } advertised && (!PeerAddress.TryParse(advertised, out var told) || told.Port == 0))
        {
            throw new ArgumentException(
                $"\"{advertised}\" is no address that clients could connect to (RedisPortOptions.Advertise). "
                    + $"Use a host and a port, such as 10.0.0.5:6379.",
                nameof(configure)
            );
        }

        // Register the node first, so that it stops last: a host stops its services in reverse order.
        if (!services.Any(static service => service.ServiceType == typeof(NodeEntrance)))
        {
            services.AddDistCache();
        }

        return services.AddSingleton<IHostedService>(provider => new RedisPortService(
            provider.GetRequiredService<NodeEntrance>(),
            provider.GetRequiredService<TimeProvider>(),
            address,
            options
        ));
    }
}
