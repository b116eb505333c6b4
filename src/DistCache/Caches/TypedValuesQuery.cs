using System.Runtime.CompilerServices;

namespace DistCache.Caches;

/// <summary>
/// Finds the application's serializers behind an <see cref="IDistCache"/>. A decorator forwards only the members that its author knew, so a new
/// member of the interface would not reach the node's cache, and the decorator would write another format than the cache that it wraps. Therefore
/// each decorator is asked for a reserved key. The query flows with that call, and the node's cache answers it without a read.
/// </summary>
internal sealed class TypedValuesQuery
{
    private const string Key = "distcache-serializers";

    private static readonly AsyncLocal<TypedValuesQuery?> Current = new();
    private static readonly ConditionalWeakTable<IDistCache, TypedValues> Known = [];

    private volatile TypedValues? _answer;
    private volatile bool _isOver;

    /// <summary>Those of the node's cache that <paramref name="cache"/> is or wraps; the default ones if it wraps none.</summary>
    public static ValueTask<TypedValues> FindAsync(IDistCache cache, CancellationToken cancellationToken) =>
        cache is VersionedCache own ? new(own.Values)
        : Known.TryGetValue(cache, out var known) ? new(known)
        : AskAsync(cache, cancellationToken);

    /// <summary>Answers the query that the present call belongs to, if there is one. True if the key is the reserved one, which has no entry.</summary>
    public static bool TryAnswer(string key, TypedValues values)
    {
        if (Current.Value is not { _isOver: false } query)
        {
            return false;
        }

        // A decorator may change the key, or read keys of its own.
        query._answer = values;
        return key.Contains(Key, StringComparison.Ordinal);
    }

    private static async ValueTask<TypedValues> AskAsync(IDistCache cache, CancellationToken cancellationToken)
    {
        var query = Current.Value = new TypedValuesQuery();
        try
        {
            await cache.GetAsync(Key, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            query._isOver = true;
        }

        // No answer is not remembered: a decorator may have kept this one call back, as an open circuit breaker does.
        return query._answer is { } answer ? Known.GetOrAdd(cache, answer) : TypedValues.Default;
    }
}
