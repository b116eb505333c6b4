using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Creates the node of a service provider. Detects circular dependencies, such as a logging provider that needs the cache: the container
/// cannot see through a factory, and would create one service inside the other until its threads wait for each other.
/// </summary>
internal static class NodeFactory
{
    /// <summary>The service provider whose node this thread is creating.</summary>
    [ThreadStatic]
    private static IServiceProvider? _current;

    /// <exception cref="InvalidOperationException">The node needs a service that needs the node.</exception>
    public static Node Create(IServiceProvider services)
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
            var node = new Node(
                services.GetRequiredService<IOptions<DistCacheOptions>>(),
                services.GetRequiredService<TimeProvider>(),
                TimeProvider.System,
                services.GetService<ILoggerFactory>(),
                services.GetService<IHostEnvironment>()?.ApplicationName
            );
            AdminRegistration.AddResponder(node, services);
            return node;
        }
        finally
        {
            _current = outer;
        }
    }
}
