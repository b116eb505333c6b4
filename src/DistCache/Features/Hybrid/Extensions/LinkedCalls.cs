using DistCache.HybridExtensions;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>
/// The extension methods for one key. Each calls <c>GetOrCreateAsync</c> with all writes disabled, which works on any cache. If the call
/// reaches DistCache, its factory gets a <see cref="FactoryLink"/>.
/// </summary>
internal static class LinkedCalls
{
    public static async ValueTask<(bool Found, T? Value)> ProbeAsync<T>(
        HybridCache cache,
        string key,
        HybridCacheEntryOptions? options,
        string[]? tags,
        CancellationToken cancellationToken
    )
    {
        var isMiss = false;
        try
        {
            var value = await cache
                .GetOrCreateAsync(key, Miss, LinkFlags.Mark(options, LinkFlags.Probe), tags, cancellationToken)
                .ConfigureAwait(false);
            return isMiss ? default : (true, value);
        }
        catch (NotLoadedException)
        {
            return default;
        }

        ValueTask<T> Miss(CancellationToken token)
        {
            // Other caches share a factory's result between concurrent probes, which would take a default value for a hit.
            isMiss = true;
            return FactoryLink.Take() is null ? ValueTask.FromException<T>(NotLoadedException.Skipped()) : default;
        }
    }

    public static async ValueTask<T> CreateAsync<TState, T>(
        HybridCache cache,
        string key,
        TState state,
        Func<TState, HybridCacheFactoryContext, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options,
        string[] tags,
        CancellationToken cancellationToken
    )
    {
        Func<CancellationToken, ValueTask>? setLater = null;
        var result = await cache
            .GetOrCreateAsync(key, MakeAsync, LinkFlags.Mark(options, LinkFlags.Context), tags, cancellationToken)
            .ConfigureAwait(false);
        if (setLater is not null)
        {
            // Microsoft's cache runs the factory without the caller's AsyncLocal values, from which a decorator may take its prefix.
            await setLater(cancellationToken).ConfigureAwait(false);
        }

        return result;

        async ValueTask<T> MakeAsync(CancellationToken token)
        {
            var link = FactoryLink.Take();
            var flags = options?.Flags ?? link?.DefaultFlags ?? HybridCacheEntryFlags.None;
            var context = new HybridCacheFactoryContext(options) { Flags = flags };
            link?.Context = context;
            var value = await factory(state, context, token).ConfigureAwait(false);
            if (link is null && context.SlidingExpiration is { } sliding && !(context.Expiration < sliding))
            {
                // Another cache cannot renew the object, but must not serve it after it was unused for that long.
                context.Expiration = sliding;
            }

            if (context.Expiration <= TimeSpan.Zero)
            {
                context.DoNotCache();
            }

            // DistCache needs the tags of an uncached result too, to hide it from callers that have begun after a removal.
            if ((context.Flags & ContextCall.Writes) == ContextCall.Writes && (link is null || context.Tags.Count == 0))
            {
                return value;
            }

            var revised = Revise(
                options,
                context.Expiration,
                context.LocalCacheExpiration,
                context.Flags == flags ? options?.Flags : context.Flags
            );
            string[] allTags = [.. tags.Union(context.Tags)];
            if (link is null)
            {
                setLater = SetAsync;
            }
            else
            {
                if (cache is not ClusterHybridCache)
                {
                    // The decorator may take its prefix from a request that has ended. Waiting callers run their own factory.
                    cancellationToken.ThrowIfCancellationRequested();
                }

                link.ExpectSet(value);
                await SetAsync(CancellationToken.None).ConfigureAwait(false);
            }

            return value;

            ValueTask SetAsync(CancellationToken cancel) => cache.SetAsync(key, value, revised, allTags, cancel);
        }
    }

    /// <summary>Unchanged options stay null if they were null, because a decorator may then apply its defaults.</summary>
    private static HybridCacheEntryOptions? Revise(
        HybridCacheEntryOptions? options,
        TimeSpan? expiration,
        TimeSpan? local,
        HybridCacheEntryFlags? flags
    ) =>
        (expiration, local, flags) == (options?.Expiration, options?.LocalCacheExpiration, options?.Flags)
            ? options
            : new()
            {
                Expiration = expiration,
                LocalCacheExpiration = local,
                Flags = flags,
            };
}
