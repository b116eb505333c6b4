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
    /// <summary>Stands for the container whose node this thread is creating. Autofac passes a new provider to each factory.</summary>
    [ThreadStatic]
    private static IServiceScopeFactory? _current;

    /// <exception cref="InvalidOperationException">The node needs a service that needs the node.</exception>
    public static NodeShare Create(IServiceProvider services) => CreateShare(services, createNode: null);

    /// <summary>Tests register this factory instead of <see cref="Create"/>, to give the node their clock or their disk.</summary>
    public static Func<IServiceProvider, NodeShare> With(Func<IServiceProvider, Node> createNode) =>
        services => CreateShare(services, createNode);

    private static NodeShare CreateShare(IServiceProvider services, Func<IServiceProvider, Node>? createNode)
    {
        // A service may create another provider with its own node, which is not a circular dependency.
        var (outer, container) = (_current, services.GetRequiredService<IServiceScopeFactory>());
        if (outer == container)
        {
            throw new InvalidOperationException(
                "A circular dependency was detected for the service of type "
                    + "'Microsoft.Extensions.Caching.Distributed.IDistributedCache'. "
                    + "The cache needs the application's logging providers, its TimeProvider and the DistCacheOptions, "
                    + "so none of these can need the cache."
            );
        }

        _current = container;
        try
        {
            var options = services.GetRequiredService<IOptions<DistCacheOptions>>();
            var application = services.GetService<IHostEnvironment>()?.ApplicationName;
            var settings = new NodeSettings(options.Value, services.GetRequiredService<TimeProvider>(), application);
            return new NodeShare(services, settings, () =>
                createNode?.Invoke(services)
                ?? new Node(options, settings.Time, TimeProvider.System, services.GetService<ILoggerFactory>(), application)
            );
        }
        finally
        {
            _current = outer;
        }
    }
}
