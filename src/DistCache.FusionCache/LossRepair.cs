using System.Collections.Concurrent;
using Microsoft.Extensions.Caching.Memory;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace DistCache.FusionCache;

/// <summary>
/// Brings a FusionCache up to date after notifications may have been lost. The sender cannot do that: a publish succeeds although a member
/// is cut off, so FusionCache's auto-recovery never repeats the notification.
/// </summary>
internal sealed class LossRepair(IFusionCache cache, FusionCacheOptions options, MemoryCache memory, Action<BackplaneMessage> deliver)
{
    private const string SourceId = "DistCache";

    /// <summary>
    /// The oldest valid timestamp. FusionCache ignores a notification that is older than a write which waits for auto-recovery. That write
    /// exists only in L1, so emptying the memory cache directly would lose the write.
    /// </summary>
    private const long BeforeAnyWrite = 1;

    private readonly string _prefix = options.CacheKeyPrefix ?? "";

    /// <summary>The keys under which FusionCache stores the time of the last <c>Clear</c>, without the prefix.</summary>
    private readonly string[] _clearKeys =
    [
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearRemoveTag,
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearExpireTag,
    ];

    private readonly ConcurrentDictionary<string, long> _lastClears = new();

    /// <summary>Remembers the time of each <c>Clear</c> that the cache knows, so that an outdated copy in L2 cannot undo it.</summary>
    public void Note(BackplaneMessage message)
    {
        foreach (var key in _clearKeys)
        {
            if (message.CacheKey?.Length == _prefix.Length + key.Length && message.CacheKey.EndsWith(key, StringComparison.Ordinal))
            {
                _lastClears.AddOrUpdate(key, message.Timestamp, (_, known) => Math.Max(known, message.Timestamp));
            }
        }
    }

    public async ValueTask RunAsync()
    {
        foreach (var key in memory.Keys.OfType<string>().Where(IsEntryOfCache))
        {
            deliver(BackplaneMessage.CreateForEntryRemove(SourceId, key, BeforeAnyWrite));
        }

        // FusionCache reads the time of the last Clear from L2 only once, and keeps that time outside L1.
        foreach (var key in _clearKeys)
        {
            var clearedAt = await cache.GetOrDefaultAsync(key, 0L, options.TagsDefaultEntryOptions).ConfigureAwait(false);
            if (clearedAt > _lastClears.GetValueOrDefault(key))
            {
                deliver(BackplaneMessage.CreateForEntrySet(SourceId, _prefix + key, clearedAt));
            }
        }
    }

    /// <summary>The application may keep its own objects in the same memory cache.</summary>
    private bool IsEntryOfCache(string key) =>
        key.StartsWith(_prefix, StringComparison.Ordinal) && memory.Get(key)?.GetType().Assembly == typeof(IFusionCache).Assembly;
}
