using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Tests.Hybrid.Extensions;

/// <summary>A decorator that takes its prefix from the ambient tenant, and hides the caller's factory and state.</summary>
internal sealed class PrefixingCache(HybridCache inner) : HybridCache
{
    public static readonly AsyncLocal<string> Tenant = new();

    public override ValueTask<T> GetOrCreateAsync<TState, T>(
        string key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    ) =>
        inner.GetOrCreateAsync(
            Prefixed(key),
            async token => await factory(state, token),
            options,
            tags?.Select(Prefixed).ToArray(),
            cancellationToken
        );

    public override ValueTask SetAsync<T>(
        string key,
        T value,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    ) => inner.SetAsync(Prefixed(key), value, options, tags?.Select(Prefixed).ToArray(), cancellationToken);

    public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
        inner.RemoveAsync(Prefixed(key), cancellationToken);

    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
        inner.RemoveByTagAsync(Prefixed(tag), cancellationToken);

    private static string Prefixed(string name) => $"{Tenant.Value}/{name}";
}

/// <summary>A decorator that changes only <c>GetOrCreateAsync</c>.</summary>
internal sealed class AlteringCache(HybridCache inner) : HybridCache
{
    public const string Tag = "added";

    public Func<HybridCacheEntryOptions?, HybridCacheEntryOptions?> Options { get; init; } = static options => options;

    public Func<Task> Before { get; init; } = static () => Task.CompletedTask;

    public override async ValueTask<T> GetOrCreateAsync<TState, T>(
        string key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    )
    {
        await Before();
        return await inner.GetOrCreateAsync(key, state, factory, Options(options), [Tag, .. tags ?? []], cancellationToken);
    }

    public override ValueTask SetAsync<T>(
        string key,
        T value,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    ) => inner.SetAsync(key, value, options, tags, cancellationToken);

    public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
        inner.RemoveAsync(key, cancellationToken);

    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
        inner.RemoveByTagAsync(tag, cancellationToken);
}
