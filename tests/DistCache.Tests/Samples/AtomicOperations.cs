using System.Text.Json.Serialization;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Tests.Samples;

/// <summary>The samples of docs/guides/atomic-operations.md, line by line: <see cref="SampleTests"/> compares them, and the compiler reads them.</summary>
internal static class AtomicOperations
{
    public static async Task<bool> CountFailureAsync(IDistCache cache, string user)
    {
        var hour = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(1) };
        bool needsCaptcha = await cache.IncrementAsync($"failed-sign-ins:{user}", whenCreated: hour) > 3;
        return needsCaptcha;
    }

    public static async Task RunOnceAsync(IDistCache cache, Func<Task> SendReportAsync)
    {
        var day = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromDays(2) };
        if (await cache.TrySetAsync($"report:{DateTime.UtcNow:yyyy-MM-dd}", Array.Empty<byte>(), CacheVersion.None, day) is not null)
        {
            await SendReportAsync();
        }
    }

    public static async Task<List<string>> AddToRecentAsync(IDistCache cache, string item)
    {
        await cache.UpdateAsync<List<string>>("recent", list => [item, .. (list ?? []).Take(9)]);
        await cache.SetAsync("recent-at", DateTimeOffset.UtcNow);
        List<string> recent = (await cache.GetAsync<List<string>>("recent"))?.Value ?? [];
        return recent;
    }
}

[JsonSerializable(typeof(List<string>))]
internal sealed partial class Json : JsonSerializerContext;
