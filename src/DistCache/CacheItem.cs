namespace DistCache;

/// <summary>An entry as it was read.</summary>
/// <param name="Value">The value. The caller owns these bytes.</param>
/// <param name="Version">The version, for <see cref="IDistCache.TrySetAsync"/> and <see cref="IDistCache.TryRemoveAsync"/>.</param>
/// <param name="ExpiresIn">The time until the entry expires if it is not used again; null for never.</param>
public sealed record CacheItem(ReadOnlyMemory<byte> Value, CacheVersion Version, TimeSpan? ExpiresIn);
