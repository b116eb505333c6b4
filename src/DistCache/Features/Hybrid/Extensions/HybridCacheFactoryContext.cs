using DistCache.Hybrid;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.HybridExtensions;

/// <summary>Lets a factory decide how its result is cached. Changes count until the factory returns.</summary>
/// <param name="options">The initial values; null for none.</param>
public sealed class HybridCacheFactoryContext(HybridCacheEntryOptions? options = null)
{
    /// <summary>How long the result is cached; null for the cache's default. With zero or less, the result is not cached.</summary>
    public TimeSpan? Expiration { get; set; } = options?.Expiration;

    /// <summary>How long this process keeps the result in its L1 cache, at most <see cref="Expiration"/>.</summary>
    public TimeSpan? LocalCacheExpiration { get; set; } = options?.LocalCacheExpiration;

    /// <summary>The flags of the call. Add flags that disable writes to keep the result out of L1 or out of the cluster.</summary>
    public HybridCacheEntryFlags? Flags { get; set; } = options?.Flags ?? HybridCacheEntryFlags.None;

    /// <summary>Tags that the result gets in addition to those of the call.</summary>
    public ICollection<string> Tags { get; } = [];

    /// <summary>Returns the result only to the callers that are waiting for it in this process, by disabling all writes.</summary>
    public void DoNotCache() => Flags = Flags.GetValueOrDefault() | ContextCall.Writes;
}
