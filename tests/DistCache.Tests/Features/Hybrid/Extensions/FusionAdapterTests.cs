using DistCache.HybridExtensions;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.MicrosoftHybridCache;

namespace DistCache.Tests.Hybrid.Extensions;

/// <summary>FusionCache's fail-safe must not take a miss or an omitted ID for a failed factory.</summary>
internal sealed class FusionAdapterTests
{
    [Test]
    public async Task MissOrOmission_WithFailSafe_DoesNotReviveAnExpiredObject([Values] bool isBatch)
    {
        using var fusion = new ZiggyCreatures.Caching.Fusion.FusionCache(
            new FusionCacheOptions { DefaultEntryOptions = { IsFailSafeEnabled = true } }
        );
        var cache = new FusionHybridCache(fusion);
        await fusion.SetAsync("k", "old");
        await fusion.ExpireAsync("k");

        var isFound = isBatch
            ? (
                await cache.GetOrCreateManyAsync(["k"], static id => id, static (_, _) => Task.FromResult<Dictionary<string, string>>([]))
            ).Count > 0
            : (await cache.TryGetAsync<string>("k")).Found;

        Assert.That(isFound, Is.False);
        Assert.That(await cache.GetOrCreateAsync("k", static _ => ValueTask.FromResult("new")), Is.EqualTo("new"));
    }
}
