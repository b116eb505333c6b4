using DistCache.OutputCache;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Serialization.SystemTextJson;

namespace DistCache.ClusterTests;

/// <summary>An ASP.NET Core application with a node in it, and on top of that what applications use: sessions, HybridCache, output caching.</summary>
internal static class WebNode
{
    /// <summary>The local level of HybridCache hears nothing of other processes. It is off, so that only what the node gives is judged.</summary>
    private const HybridCacheEntryFlags NodeOnly = HybridCacheEntryFlags.DisableLocalCache;

    public static IHost Build(string[] configuration)
    {
        var builder = WebApplication.CreateBuilder(configuration);
        NodeHost.AddNode(builder);
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Services.AddSession();
        builder.Services.AddHybridCache();
        builder.Services.AddOutputCache().AddDistCacheOutputCache().AddDistCache().InvalidateLocalCopies();
        AddFusionCache(builder.Services);
        if (builder.Configuration[NodeHost.KeyFolder] is { } keyFolder)
        {
            builder
                .Services.AddDataProtection()
                .PersistKeysToFileSystem(new DirectoryInfo(keyFolder))
                .SetApplicationName("DistCache.ClusterTests");
        }

        var app = builder.Build();
        app.UseWhen(UsesOurSession, static branch => branch.UseDistCacheSession());
        app.UseWhen(static context => !UsesOurSession(context), static branch => branch.UseSession());
        app.UseOutputCache();
        MapSessions(app);
        MapHybridCache(app);
        MapLocalCopies(app);
        MapHeldPages(app);
        app.MapDistCacheDashboard();
        app.MapGet("/pages/{name}", (HttpRequest request) => request.Headers[MadeHeader].ToString())
            .CacheOutput(policy => policy.SetVaryByHost(false).Tag("pages"));
        return app;
    }

    /// <summary>What a page or a value says if it is made for this request.</summary>
    public const string MadeHeader = "X-Made";

    private static void AddFusionCache(IServiceCollection services) =>
        services
            .AddFusionCache()
            .WithSerializer(new FusionCacheSystemTextJsonSerializer())
            .WithRegisteredDistributedCache()
            .WithDistCacheBackplane()
            .WithDistCacheDistributedLocker();

    /// <summary>Pages whose render ends when the test says so.</summary>
    private static void MapHeldPages(WebApplication app)
    {
        var released = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var renders = 0;
        app.MapGet("/held-pages/{name}", async (HttpRequest request, CancellationToken token) =>
            {
                Interlocked.Increment(ref renders);
                await released.Task.WaitAsync(token);
                return request.Headers[MadeHeader].ToString();
            })
            .CacheOutput(policy => policy.SetVaryByHost(false).Expire(TimeSpan.FromHours(1)));
        app.MapDelete("/hold", () => released.TrySetResult());
        app.MapGet("/renders", () => Volatile.Read(ref renders));
        app.MapGet("/waiting", (IOutputCacheStore store) => ((OutputCacheStore)store).Renders.Waiting);
    }

    private static bool UsesOurSession(HttpContext context) => context.Request.Query.ContainsKey("ours");

    private static void MapSessions(WebApplication app)
    {
        app.MapGet("/session/{name}", (HttpContext context, string name) => context.Session.GetString(name) ?? "");
        app.MapPut("/session/{name}/{value}", (HttpContext context, string name, string value) => context.Session.SetString(name, value));

        // The same as an application does that blocks no thread for it.
        app.MapGet("/loaded-session/{name}", async (HttpContext context, string name) =>
        {
            await context.Session.LoadAsync();
            return context.Session.GetString(name) ?? "";
        });
        app.MapPut("/loaded-session/{name}/{value}", async (HttpContext context, string name, string value) =>
        {
            await context.Session.LoadAsync();
            context.Session.SetString(name, value);
            await context.Session.CommitAsync();
        });
    }

    private static void MapHybridCache(WebApplication app)
    {
        app.MapGet("/hybrid/{key}", async (HybridCache cache, HttpRequest request, string key, string tag) =>
        {
            var made = request.Headers[MadeHeader].ToString();
            var flags = made.Length == 0 ? NodeOnly | HybridCacheEntryFlags.DisableUnderlyingData : NodeOnly;
            return await cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(made), new HybridCacheEntryOptions { Flags = flags }, [tag])
                ?? "";
        });
        app.MapDelete("/hybrid/{key}", (HybridCache cache, string key) => cache.RemoveAsync(key).AsTask());
        app.MapDelete("/hybrid-tags/{tag}", (HybridCache cache, string tag) => cache.RemoveByTagAsync(tag).AsTask());
    }

    /// <summary>The same caches as an application uses them: with a copy in each process, for hours.</summary>
    private static void MapLocalCopies(WebApplication app)
    {
        var lifetime = TimeSpan.FromHours(1);
        var options = new HybridCacheEntryOptions { Expiration = lifetime, LocalCacheExpiration = lifetime };
        app.MapGet("/hybrid-copy/{key}", (HybridCache cache, HttpRequest request, string key) =>
            cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(request.Headers[MadeHeader].ToString()), options).AsTask()
        );
        app.MapPut("/hybrid-copy/{key}/{value}", (HybridCache cache, string key, string value) =>
            cache.SetAsync(key, value, options).AsTask()
        );
        app.MapDelete("/hybrid-copy/{key}", (HybridCache cache, string key) => cache.RemoveAsync(key).AsTask());

        app.MapGet("/fusion-copy/{key}", (IFusionCache cache, HttpRequest request, string key) =>
            cache.GetOrSetAsync<string>(key, (_, _) => Task.FromResult(request.Headers[MadeHeader].ToString()), lifetime).AsTask()
        );
        app.MapPut("/fusion-copy/{key}/{value}", (IFusionCache cache, string key, string value) =>
            cache.SetAsync(key, value, lifetime).AsTask()
        );
        app.MapDelete("/fusion-copy/{key}", (IFusionCache cache, string key) => cache.RemoveAsync(key).AsTask());

        app.MapDelete("/page-tags/{tag}", (IOutputCacheStore store, string tag, CancellationToken token) =>
            store.EvictByTagAsync(tag, token).AsTask()
        );
    }
}
