using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Finds or creates the node of a service provider. Detects circular dependencies, such as a logging provider that needs the cache: the
/// container cannot see through a factory, and would create one service inside the other until its threads wait for each other.
/// </summary>
internal static class NodeFactory
{
    /// <summary>The service provider whose node this thread is creating.</summary>
    [ThreadStatic]
    private static IServiceProvider? _current;

    /// <summary>Tests of the node itself register this function to give the node their clock or their disk.</summary>
    public delegate Node Substitute(IServiceProvider services);

    /// <exception cref="InvalidOperationException">The node needs a service that needs the node.</exception>
    public static NodeShare Create(IServiceProvider services)
    {
        // A service may create another provider with its own node, which is not a circular dependency.
        var outer = _current;
        if (outer == services)
        {
            throw new InvalidOperationException(
                "A circular dependency was detected for the service of type "
                    + "'Microsoft.Extensions.Caching.Distributed.IDistributedCache'. "
                    + "The cache needs the application's logging providers, its TimeProvider and the DistCacheOptions, "
                    + "so none of these can need the cache."
            );
        }

        _current = services;
        try
        {
            var options = services.GetRequiredService<IOptions<DistCacheOptions>>();
            var application = services.GetService<IHostEnvironment>()?.ApplicationName;
            var settings = new NodeSettings(options.Value, services.GetRequiredService<TimeProvider>(), application);
            return new NodeShare(services, settings, () =>
                services.GetService<Substitute>()?.Invoke(services)
                ?? new Node(options, settings.Time, TimeProvider.System, services.GetService<ILoggerFactory>(), application)
            );
        }
        finally
        {
            _current = outer;
        }
    }
}
