using DistCache.Entries;
using DistCache.Hybrid;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;

namespace DistCache.OutputCache;

/// <summary>
/// When one request began each value that it may store, on the clock of versions. A value that was begun before the removal of its tag may show old
/// data. The page begins with the request. A fragment begins with the look-up that missed it, because a request may live for hours.
/// </summary>
internal sealed class ValueStarts
{
    /// <summary>A request that misses more keys than this without storing them forgets those misses. They take about 500 KB.</summary>
    public const int MaximumMisses = 10_000;

    /// <summary>The moments by the hash of the entry's key. The tasks of a request may use it at once, so it is also its own lock.</summary>
    private Dictionary<ulong, ulong>? _misses;

    /// <summary>When the page began: with the request, or after the request has waited for another instance.</summary>
    public ulong Page { get; set; }

    public static ValueStarts Begin(HttpContext context, ulong now)
    {
        var starts = new ValueStarts { Page = now };
        context.Features.Set(starts);
        return starts;
    }

    /// <summary>The first miss counts until the value is stored: the application may have read its data before a second look-up.</summary>
    public void NoteMiss(string name, ulong now)
    {
        var misses = LazyInitializer.EnsureInitialized(ref _misses, static () => []);
        var hash = StableHash.Compute(name);
        lock (misses)
        {
            if (misses.Count == MaximumMisses && !misses.ContainsKey(hash))
            {
                misses.Clear();
            }

            misses.TryAdd(hash, now);
        }
    }

    /// <summary>Returns and forgets the moment of the miss; null if there was none.</summary>
    public ulong? TakeMiss(string name)
    {
        if (Volatile.Read(ref _misses) is not { } misses)
        {
            return null;
        }

        lock (misses)
        {
            return misses.Remove(StableHash.Compute(name), out var missedAt) ? missedAt : null;
        }
    }

    /// <summary>
    /// Notes the start of each request, before all middleware of the application. The store cannot do that itself: it sees no look-up of a request
    /// that shares the look-up of another request, or whose policy forbids it.
    /// </summary>
    /// <param name="hybrid">Has the clock.</param>
    internal sealed class StartupFilter(HybridStore hybrid) : IStartupFilter
    {
        public Action<IApplicationBuilder> Configure(Action<IApplicationBuilder> next) => application => next(application.Use(rest => context =>
        {
            Begin(context, hybrid.NextMoment());
            return rest(context);
        }));
    }
}
