namespace DistCache;

/// <summary>An entry as it was read, with its value as an object.</summary>
/// <typeparam name="T">The type of the value.</typeparam>
/// <param name="Value">The value, deserialized for this caller. It is null only if null was stored.</param>
/// <param name="Version">The version, for <see cref="IDistCache.TrySetAsync"/> and <see cref="IDistCache.TryRemoveAsync"/>.</param>
/// <param name="ExpiresIn">The time until the entry expires if it is not used again; null for never.</param>
public sealed record CacheItem<T>(T Value, CacheVersion Version, TimeSpan? ExpiresIn);
