using System.Runtime.CompilerServices;

namespace DistCache;

/// <summary>
/// Finds the application's serializers behind an <see cref="IDistCache"/>. A decorator forwards only the members that its author knew, so a new
/// member of the interface would not reach the node's cache, and the decorator would write another format than the cache that it wraps. Therefore
/// each decorator is asked once for a reserved key. The query flows with that call, and the node's cache answers it without a read.
/// </summary>
/// <remarks>
/// A decorator may not forward that call, as with an open circuit breaker, and then looks like an implementation that wraps no DistCache. Both get
/// the default serializers for now. A query flows with each of their typed calls, until one reaches the node's cache and is answered.
/// </remarks>
internal sealed class TypedValuesQuery : IDisposable
{
    private const string Key = "distcache-serializers";

    private static readonly AsyncLocal<TypedValuesQuery?> Current = new();
    private static readonly ConditionalWeakTable<IDistCache, Wrapper> Wrappers = [];

    private readonly Wrapper _wrapper;
    private volatile bool _isOver;

    private TypedValuesQuery(Wrapper wrapper) => _wrapper = wrapper;

    /// <summary>Those of the node's cache that <paramref name="cache"/> is or is known to wrap; otherwise the default ones.</summary>
    public static TypedValues ValuesOf(IDistCache cache) => cache is VersionedCache own ? own.Values : WrapperOf(cache).Answer ?? TypedValues.Default;

    /// <summary>Asks an implementation for the reserved key, unless it was asked before.</summary>
    public static ValueTask AskOnceAsync(IDistCache cache, CancellationToken cancellationToken) =>
        cache is not VersionedCache && WrapperOf(cache) is { Answer: null, WasAsked: false } ? AskAsync(cache, cancellationToken) : default;

    /// <summary>Begins a query that flows with the further calls of the calling async method. Null if the serializers are known.</summary>
    public static TypedValuesQuery? Begin(IDistCache cache) =>
        cache is not VersionedCache && WrapperOf(cache) is { Answer: null } wrapper ? Current.Value = new TypedValuesQuery(wrapper) : null;

    /// <summary>Answers the query that the present call belongs to. False if there is none.</summary>
    public static bool TryAnswer(TypedValues values)
    {
        if (Current.Value is not { _isOver: false } query)
        {
            return false;
        }

        query._wrapper.Answer = values;
        return true;
    }

    /// <summary>The reserved key has no entry. A decorator may change the key, or read keys of its own.</summary>
    public static bool IsReserved(string key) => key.Contains(Key, StringComparison.Ordinal);

    /// <summary>Lets the next typed call ask for the reserved key again, unless there is an answer by then.</summary>
    public void AskAgain() => _wrapper.WasAsked = false;

    public void Dispose() => _isOver = true;

    private static Wrapper WrapperOf(IDistCache cache) => Wrappers.GetValue(cache, static _ => new Wrapper());

    private static async ValueTask AskAsync(IDistCache cache, CancellationToken cancellationToken)
    {
        using var query = Begin(cache);
        await cache.GetAsync(Key, cancellationToken).ConfigureAwait(false);
        WrapperOf(cache).WasAsked = true;
    }

    /// <summary>What is known of an implementation other than the node's. An answer is never taken back: running calls rely on it.</summary>
    private sealed class Wrapper
    {
        public volatile TypedValues? Answer;
        public volatile bool WasAsked;
    }
}
