using DistCache.Caches;
using DistCache.Diagnostics;
using DistCache.Web;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>Creates the store of merging sessions from the services of the application.</summary>
internal static class SessionRegistration
{
    public static IServiceCollection Add(IServiceCollection services)
    {
        // These are the services of AddSession, which itself is marked as unfit for trimming.
        services.AddDataProtection();
        services.TryAddTransient<ISessionStore, DistributedSessionStore>();
        var present = services.Last(static service => service.ServiceType == typeof(ISessionStore) && !service.IsKeyedService);
        if (present.ImplementationFactory?.Target is SessionNoting noting)
        {
            services[services.IndexOf(present)] = noting.Inner;
            return SessionNoting.Add(Add(services));
        }

        if (present.ImplementationFactory == CreateService)
        {
            return services;
        }

        if (present.ImplementationType != typeof(DistributedSessionStore))
        {
            var type = present.ImplementationType ?? present.ImplementationInstance?.GetType();
            throw new InvalidOperationException(
                $"AddDistCacheSession would replace the application's ISessionStore ({type?.Name ?? "a factory"}). "
                    + "Remove that registration. If it is a decorator, register it after the last AddDistCacheSession."
            );
        }

        // Transient like the framework's store, so that each copy of the container uses its own cache.
        services[services.IndexOf(present)] = ServiceDescriptor.Transient(typeof(ISessionStore), CreateService);
        return services.AddHttpContextAccessor();
    }

    /// <summary>Uses the application's cache, but without <see cref="OnWriteFailure.Ignore"/> where that is possible.</summary>
    public static SessionStore CreateStore(IServiceProvider services)
    {
        var (node, cache) = (services.GetRequiredService<Node>(), services.GetRequiredService<IDistributedCache>());
        var (time, loggers) = (services.GetRequiredService<TimeProvider>(), services.GetRequiredService<ILoggerFactory>());
        var prefix = Tenant.PrefixOf(services);
        if (ReferenceEquals(cache, node.Caches.Distributed) || (cache as InstrumentedCache)?.Prefix == prefix)
        {
            var (strict, items) = (node.Caches.Strict.WithPrefix(prefix), node.Caches.Items.WithPrefix(prefix, TypedValues.Default));
            return new SessionStore(strict, items, strict.PeekAsync, time, loggers, node.Logger);
        }

        if (node.Options.Replication.OnWriteFailure == OnWriteFailure.Ignore)
        {
            Log.SessionWritesIgnored(node.Logger);
        }

        return new SessionStore(cache, versioned: null, peek: null, time, loggers, node.Logger);
    }

    private static SelfSavingSessionStore CreateService(IServiceProvider services) =>
        new(CreateStore(services), services.GetRequiredService<IHttpContextAccessor>());
}
