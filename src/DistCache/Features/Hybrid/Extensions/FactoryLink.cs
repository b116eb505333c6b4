using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>
/// Connects a factory of <see cref="LinkedCalls"/> with the <see cref="ClusterHybridCache"/> that runs it. The factory's options and tags
/// must pass the application's decorators, so the factory ends with a <c>SetAsync</c>. That call writes nothing: the link captures its
/// arguments, and the result is stored under the factory's claim. A concurrent removal therefore still wins.
/// </summary>
internal sealed class FactoryLink(CacheScope scope, string key)
{
    private static readonly AsyncLocal<FactoryLink?> Offered = new();
    private static readonly AsyncLocal<FactoryLink?> Setting = new();

    private readonly (CacheScope Scope, string Key) _entry = (scope, key);
    private object? _result;
    private (EntrySettings Settings, ReadOnlyMemory<byte> Tags)? _captured;

    public HybridCacheEntryFlags DefaultFlags => _entry.Scope.Settings.Flags;

    /// <summary>Returns the link of the calling factory, and hides it from nested calls. Null if another cache runs the factory.</summary>
    public static FactoryLink? Take()
    {
        var link = Offered.Value;
        Offered.Value = null;
        return link;
    }

    /// <summary>Returns true if this <c>SetAsync</c> ends a factory, and must write nothing.</summary>
    public static bool TryCapture<T>(CacheScope scope, string key, T value, EntrySettings settings, ReadOnlyMemory<byte> tags)
    {
        if (Setting.Value is not { _captured: null } link)
        {
            return false;
        }

        if (link._entry != (scope, key))
        {
            // Either a decorator writes an entry of its own, or its prefix has changed while the factory ran.
            return link._entry.Scope == scope && Equals(link._result, value);
        }

        link._captured = (settings, tags);
        return true;
    }

    /// <summary>Marks the code that the calling method runs from now on as the factory's <c>SetAsync</c>.</summary>
    public void ExpectSet(object? result) => (_result, Setting.Value) = (result, this);

    /// <summary>A factory whose result is stored only if it has called <c>SetAsync</c>.</summary>
    public Factory<T> Connect<T>(Func<CancellationToken, ValueTask<T>> make) =>
        new(
            async token =>
            {
                (_captured, Offered.Value) = (null, this);
                return await make(token).ConfigureAwait(false);
            },
            request =>
                _captured is var (settings, tags)
                    ? request with
                    {
                        Settings = settings,
                        Tags = tags,
                    }
                    : request with
                    {
                        Settings = request.Settings with { Flags = request.Settings.Flags | ContextCall.Writes },
                    }
        );
}
