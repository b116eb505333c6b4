namespace DistCache.Hosting;

/// <summary>The prefix of a keyed cache, as a registration that later ones are compared with.</summary>
internal sealed record CachePrefix(string ServiceKey, string Value);
