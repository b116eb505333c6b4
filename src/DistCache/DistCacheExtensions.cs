using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using DistCache.Replication;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache;

/// <summary>Operations that are made of those of <see cref="IDistCache"/>.</summary>
public static class DistCacheExtensions
{
    // So many callers in a row were faster: they change the entry all the time.
    private const int MaximumAttempts = 100;

    // Attempts without a delay. Nearly always one of them succeeds.
    private const int AttemptsAtOnce = 3;

    private const int LongestDelayMilliseconds = 20;

    /// <summary>
    /// Changes an object that is stored as JSON: a list, a set, a map or any other type. If another caller changes it at the same time, <paramref name="update"/> is called again
    /// with the newer object, so no change is lost.
    /// </summary>
    /// <param name="cache">The cache.</param>
    /// <param name="key">The key.</param>
    /// <param name="update">
    /// Gets the present object, or the default value if there is none, and returns the new one; null removes the entry. It may be called several times, so it must do nothing else. If
    /// it throws, the entry stays as it is.
    /// </param>
    /// <param name="type">The JSON metadata of the type, from a <c>JsonSerializerContext</c> or from <c>JsonSerializerOptions.GetTypeInfo</c>.</param>
    /// <param name="options">When the entry expires; null to keep the expiration of the present one.</param>
    /// <param name="cancellationToken">Cancels the update. A change that has begun may still be made.</param>
    /// <returns>The new object.</returns>
    /// <exception cref="JsonException">The value is no JSON of this type.</exception>
    /// <exception cref="DistCacheUnavailableException">
    /// No owner answered the read, also with <see cref="OnReadFailure.Miss"/>; whether the entry was changed is unknown; or other callers were faster 100 times.
    /// </exception>
    public static async ValueTask<T?> UpdateAsync<T>(
        this IDistCache cache,
        string key,
        Func<T?, T?> update,
        JsonTypeInfo<T> type,
        DistributedCacheEntryOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cache);
        ArgumentNullException.ThrowIfNull(update);
        ArgumentNullException.ThrowIfNull(type);
        for (var attempt = 0; attempt < MaximumAttempts; attempt++)
        {
            if (attempt >= AttemptsAtOnce)
            {
                await Task.Delay(Random.Shared.Next(LongestDelayMilliseconds), cancellationToken).ConfigureAwait(false);
            }

            var item = await cache.GetForChangeAsync(key, cancellationToken).ConfigureAwait(false);
            var updated = update(item is null ? default : JsonSerializer.Deserialize(item.Value.Span, type));
            if (await TryStoreAsync(cache, key, updated, item?.Version, type, options, cancellationToken).ConfigureAwait(false))
            {
                return updated;
            }
        }

        throw new DistCacheUnavailableException($"The update was given up: other callers have changed the entry {MaximumAttempts} times meanwhile.");
    }

    // Reads an entry on which a change depends: null only if there certainly is none. If no owner answers it throws, also with OnReadFailure.Miss.
    internal static ValueTask<CacheItem?> GetForChangeAsync(this IDistCache cache, string key, CancellationToken cancellationToken = default) =>
        CertainRead.RunAsync(() => cache.GetAsync(key, cancellationToken));

    private static async ValueTask<bool> TryStoreAsync<T>(
        IDistCache cache, string key, T? updated, CacheVersion? version, JsonTypeInfo<T> type, DistributedCacheEntryOptions? options, CancellationToken cancellationToken)
    {
        if (updated is null)
        {
            return version is null || await cache.TryRemoveAsync(key, version.Value, cancellationToken).ConfigureAwait(false);
        }

        var value = JsonSerializer.SerializeToUtf8Bytes(updated, type);
        return await cache.TrySetAsync(key, value, version ?? CacheVersion.None, options, cancellationToken).ConfigureAwait(false) is not null;
    }
}
