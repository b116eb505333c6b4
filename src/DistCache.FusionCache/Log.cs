using Microsoft.Extensions.Logging;

namespace DistCache.FusionCache;

/// <summary>The events of the category <c>DistCache.FusionCache</c>. docs/fusion-cache.md lists them.</summary>
internal static partial class Log
{
    [LoggerMessage(
        1,
        LogLevel.Warning,
        "The FusionCache {CacheName} may serve stale entries after notifications were lost, because the keys of its memory cache "
            + "({MemoryCacheType}) cannot be listed. Give it a Microsoft.Extensions.Caching.Memory.MemoryCache, or no memory cache."
    )]
    public static partial void MemoryCacheCannotBeListed(ILogger logger, string cacheName, string? memoryCacheType);

    [LoggerMessage(
        2,
        LogLevel.Warning,
        "The FusionCache {CacheName} failed to handle a notification, and may serve a stale entry until the entry expires."
    )]
    public static partial void NotificationFailed(ILogger logger, string? cacheName, Exception exception);
}
