namespace DistCache.Diagnostics;

/// <summary>
/// Begins to record the operations of one kind of use on one node. If there is no listener, each method returns <see cref="Unobserved"/>.
/// </summary>
/// <param name="Use">The kind of use.</param>
/// <param name="HotKeys">The node's sampler. It gets no keys of internal operations.</param>
internal readonly record struct OperationObserver(CacheUse Use, HotKeys HotKeys)
{
    /// <summary>Only counts the results that it is given. Null for internal operations, which the dashboard leaves out.</summary>
    public Operation? Unobserved => Use == CacheUse.Internal ? null : Operation.Unobserved(Use);

    /// <summary>For an operation that has no single key.</summary>
    public Operation? Observe(string name) => Operation.IsObserved ? Operation.Begin(name, Use) : Unobserved;

    /// <summary>For an operation on the entry whose key is <paramref name="prefix"/> followed by <paramref name="key"/>.</summary>
    public Operation? Observe(string name, string key, string prefix = "") => Operation.IsObserved ? Begin(name, key, prefix) : Unobserved;

    public Operation? Observe(string name, ReadOnlySpan<byte> key) => Operation.IsObserved ? Begin(name, key) : Unobserved;

    private Operation Begin(string name, string key, string prefix)
    {
        if (Use != CacheUse.Internal)
        {
            HotKeys.Sample(prefix, key);
        }

        return Operation.Begin(name, Use);
    }

    private Operation Begin(string name, ReadOnlySpan<byte> key)
    {
        if (Use != CacheUse.Internal)
        {
            HotKeys.Sample(key);
        }

        return Operation.Begin(name, Use);
    }
}
