namespace DistCache.Caches;

/// <summary>
/// A service for what a package must do when the host's node has joined, before the first call of the cache returns. The node may start
/// long before the host does.
/// </summary>
/// <param name="Run">Gets the host's provider. It must not wait for the cache, and must not throw.</param>
internal sealed record NodeStartAction(Action<IServiceProvider> Run);
