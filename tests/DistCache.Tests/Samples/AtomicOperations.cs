using System.Text.Json.Serialization;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Samples;

/// <summary>The samples of docs/atomic-operations.md, line by line: <see cref="SampleTests"/> compares them, and the compiler reads them.</summary>
internal static class AtomicOperations
{
    public static void LimitRate(WebApplication app, IDistCache cache)
    {
        app.Use(async (context, next) =>
        {
            var minute = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromMinutes(1) };
            if (await cache.IncrementAsync($"requests:{context.Connection.RemoteIpAddress}", whenCreated: minute) > 100)
            {
                context.Response.StatusCode = StatusCodes.Status429TooManyRequests;
                return;
            }

            await next(context);
        });
    }

    public static async Task RunOnceAsync(IDistCache cache, Func<Task> SendReportAsync)
    {
        var day = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromDays(2) };
        if (await cache.TrySetAsync($"report:{DateTime.UtcNow:yyyy-MM-dd}", Array.Empty<byte>(), CacheVersion.None, day) is not null)
        {
            await SendReportAsync();
        }
    }

    public static async Task LockAsync(IDistCache cache, IDatabase database, Func<CancellationToken, Task<int>> MakeInvoicesAsync)
    {
        await using var held = await cache.TryLockAsync("billing", lease: TimeSpan.FromSeconds(30), waitAtMost: TimeSpan.FromSeconds(5));
        if (held is not null)
        {
            var invoices = await MakeInvoicesAsync(held.Lost);
            var rows = await database.ExecuteAsync("UPDATE billing SET invoices = @invoices, token = @token WHERE token <= @token", new { invoices, token = held.Token });
            if (rows == 0)
            {
                throw new InvalidOperationException("A later holder of the lock has already written the invoices.");
            }
        }
    }

    public static async Task<List<string>> AddToRecentAsync(IDistCache cache, string item)
    {
        await cache.UpdateAsync<List<string>>("recent", list => [item, .. (list ?? []).Take(9)]);
        await cache.SetAsync("recent-at", DateTimeOffset.UtcNow);
        List<string> recent = (await cache.GetAsync<List<string>>("recent"))?.Value ?? [];
        return recent;
    }

    public static void AddCaches(IServiceCollection services, IConfiguration configuration)
    {
        services.AddDistCache(configuration.GetSection("DistCache"));
        services.AddKeyedDistCache("catalog", keyPrefix: "catalog:");
    }
}

/// <summary>As Dapper has it.</summary>
internal interface IDatabase
{
    Task<int> ExecuteAsync(string command, object parameters);
}

[JsonSerializable(typeof(List<string>))]
internal sealed partial class Json : JsonSerializerContext;
