using System.Runtime.InteropServices;
using DistCache.Diagnostics;
using DistCache.HybridExtensions;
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
    private Type? _storedType;
    private (Type Type, object? Value) _result;
    private (EntrySettings Settings, ReadOnlyMemory<byte> Tags)? _captured;

    public HybridCacheEntryFlags DefaultFlags => _entry.Scope.Settings.Flags;

    /// <summary>The context of the running factory. It has the settings that the options of <c>SetAsync</c> cannot express.</summary>
    public HybridCacheFactoryContext? Context { get; set; }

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
            // A decorator may write entries of its own. But the result is dropped if its tenant has changed meanwhile.
            var isResult = typeof(T) == link._storedType && (typeof(T) != link._result.Type || Equals(link._result.Value, value));
            if (isResult && scope.Store.ChangedKeys.TryPass())
            {
                Log.ResultUnderOtherKey(scope.Store.Logger, typeof(T));
            }

            return isResult;
        }

        link._captured = (settings, tags);
        return true;
    }

    /// <summary>Marks the code that the calling method runs from now on as the factory's <c>SetAsync</c>.</summary>
    public void ExpectSet<T>(T result) => (_result, Setting.Value) = ((typeof(T), result), this);

    /// <summary>A factory whose result is stored only if it has called <c>SetAsync</c>.</summary>
    public Factory<T> Connect<T>(Func<CancellationToken, ValueTask<T>> make) =>
        new(
            async token =>
            {
                (_captured, Context, _storedType, Offered.Value) = (null, null, typeof(T), this);
                return await make(token).ConfigureAwait(false);
            },
            request =>
                _captured is var (settings, tags)
                && Union(request.Tags.Span, tags.Span) is { Length: <= HybridEntry.MaximumTags * sizeof(ulong) } all
                    ? (request with { Settings = settings, Tags = all }).WithSlidingExpiration(Context?.SlidingExpiration)
                    : request.AsUncached()
        )
        {
            Link = this,
        };

    /// <summary>A decorator may add a tag only in <c>GetOrCreateAsync</c>, so the captured tags do not replace those of the call.</summary>
    private static byte[] Union(ReadOnlySpan<byte> first, ReadOnlySpan<byte> second)
    {
        ulong[] all = [.. MemoryMarshal.Cast<byte, ulong>(first), .. MemoryMarshal.Cast<byte, ulong>(second)];
        return MemoryMarshal.AsBytes(all.Distinct().ToArray().AsSpan()).ToArray();
    }
}
