using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.ClusterTests;

/// <summary>A shop with ASP.NET Core's sessions in Redis or PostgreSQL. Without a step of the bridge, it knows nothing of DistCache.</summary>
internal static class MovingShop
{
    public const string Role = "moving-shop";

    private static readonly DistributedCacheEntryOptions AnHour = new() { AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(1) };

    public static WebApplication Build(string[] settings)
    {
        var builder = WebApplication.CreateBuilder(settings);
        builder.Services.AddSession().AddHealthChecks();
        builder.Services.AddDataProtection().SetApplicationName(Role).PersistKeysToFileSystem(new(builder.Configuration["Keys"]!));
        if (builder.Configuration["Redis"] is { } redis)
        {
            builder.Services.AddStackExchangeRedisCache(options => (options.Configuration, options.InstanceName) = (redis, "shop:"));
        }
        else if (builder.Configuration["Postgres"] is { } postgres)
        {
            builder.Services.AddDistributedPostgresCache(options =>
                (options.ConnectionString, options.SchemaName, options.TableName, options.CreateIfNotExists) = (
                    postgres,
                    "public",
                    "cache",
                    true
                )
            );
        }

        if (builder.Configuration["DistCache:BridgeStep"] is { Length: > 0 })
        {
            builder.AddDistCache();
            builder.Services.AddDistCacheBridge();
        }

        var app = builder.Build();
        app.UseHealthChecks("/health");
        app.UseSession();
        app.MapGet("/idle", static () => "");
        app.MapGet("/cart", static (HttpContext context) => context.Session.GetString("cart") ?? "");
        app.MapGet("/cart/{items}", static (HttpContext context, string items) =>
        {
            context.Session.SetString("cart", items);
            return context.Session.CommitAsync();
        });
        app.MapGet("/sign-out", static context =>
        {
            context.Session.Clear();
            return context.Session.CommitAsync();
        });
        app.MapGet("/token", static async (IDistributedCache cache) => await cache.GetStringAsync("token") ?? "");
        app.MapGet("/token/{value}", static (IDistributedCache cache, string value) => cache.SetStringAsync("token", value, AnHour));
        app.MapGet("/revoke", static (IDistributedCache cache) => cache.RemoveAsync("token"));
        return app;
    }
}
