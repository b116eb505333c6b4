using DistCache.Redis;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache;

/// <summary>
/// The collections of Redis clients, from C#. Each method runs the Redis command that its description names, and is atomic. They work without a Redis port, too.
/// </summary>
/// <remarks>
/// <para>
/// A collection is one entry, which each method reads and writes as a whole: right for hundreds of items. <c>IDistributedCache.RemoveAsync</c> removes it, and so does the removal of
/// its last item.
/// </para>
/// <para>
/// The methods throw <see cref="InvalidOperationException"/> if the entry holds another type, <see cref="ArgumentException"/> if the key or the whole collection is too long, and
/// <see cref="DistCacheUnavailableException"/> if the collection was not changed, or whether it was is unknown.
/// </para>
/// </remarks>
public static class RedisCollectionExtensions
{
    /// <summary>The list at a key. It need not exist: the first item creates it.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="key">The key.</param>
    /// <param name="whenCreated">When a new list expires; null for <see cref="MemoryOptions.DefaultExpiration"/>. An existing one keeps its expiration.</param>
    public static RedisList RedisList(this IDistCache cache, string key, DistributedCacheEntryOptions? whenCreated = null) =>
        new(new CacheStore(cache, key, "list", whenCreated));

    /// <summary>The set at a key. It need not exist: the first member creates it.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="key">The key.</param>
    /// <param name="whenCreated">When a new set expires; null for <see cref="MemoryOptions.DefaultExpiration"/>. An existing one keeps its expiration.</param>
    public static RedisSet RedisSet(this IDistCache cache, string key, DistributedCacheEntryOptions? whenCreated = null) =>
        new(new CacheStore(cache, key, "set", whenCreated));

    /// <summary>The hash at a key: fields with values. It need not exist: the first field creates it.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="key">The key.</param>
    /// <param name="whenCreated">When a new hash expires; null for <see cref="MemoryOptions.DefaultExpiration"/>. An existing one keeps its expiration.</param>
    public static RedisHash RedisHash(this IDistCache cache, string key, DistributedCacheEntryOptions? whenCreated = null) =>
        new(new CacheStore(cache, key, "hash", whenCreated));

    /// <summary>The sorted set at a key: members with scores. It need not exist: the first member creates it.</summary>
    /// <param name="cache">The cache.</param>
    /// <param name="key">The key.</param>
    /// <param name="whenCreated">When a new sorted set expires; null for <see cref="MemoryOptions.DefaultExpiration"/>. An existing one keeps its expiration.</param>
    public static RedisSortedSet RedisSortedSet(this IDistCache cache, string key, DistributedCacheEntryOptions? whenCreated = null) =>
        new(new CacheStore(cache, key, "sorted set", whenCreated));
}
