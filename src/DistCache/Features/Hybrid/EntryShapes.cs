using System.Runtime.InteropServices;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Serialization;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>
/// Lets one entry hold an object for each shape of its type. If a build replaced the object of another build, the two would run their
/// factories in turn at every read. The objects share the entry, so whatever sets, removes or expires the key ends them all.
/// </summary>
internal static class EntryShapes
{
    /// <summary>
    /// Two builds run during a deployment, and a canary or another service may add more. Beyond that the oldest object goes.
    /// </summary>
    public const int MaximumObjects = 4;

    /// <summary>
    /// The entry with the <see cref="HybridEntry.Content"/> that a caller may read; null if the object must be loaded again.
    /// </summary>
    /// <param name="scope">The cache.</param>
    /// <param name="serializer">The caller's serializer.</param>
    /// <param name="entry">The entry.</param>
    /// <param name="canLoad">The caller's factory may run.</param>
    /// <param name="mayKeep">The object may enter the local cache, where callers that can load would find it too.</param>
    public static HybridEntry? Select<T>(
        CacheScope scope,
        IHybridCacheSerializer<T> serializer,
        in HybridEntry entry,
        bool canLoad,
        out bool mayKeep
    )
    {
        mayKeep = true;
        if (!entry.HasObject || entry.IsNull || TypeShape.Of(serializer) is not { } shape)
        {
            return entry;
        }

        // This ignores IsStamped, because an earlier release clears that flag when it claims the entry.
        var first = StampedJson.Read(entry.Payload);
        for (var one = first; !one.Json.IsEmpty; one = StampedJson.Read(one.Rest))
        {
            if (one.Hash == shape.Hash)
            {
                return entry with { Content = one.Json };
            }
        }

        if (scope.Store.Options.ReloadChangedTypes && shape.Judge(first) is not ShapeFit.Same and var fit)
        {
            mayKeep = false;
            if (canLoad || !scope.Losses.AdmitsShape(typeof(T), fit))
            {
                if (scope.Store.IsFirstReloadOf(typeof(T)))
                {
                    Log.ChangedTypeReloaded(scope.Store.Logger, typeof(T));
                }

                return null;
            }
        }

        return entry with
        {
            Content = first.Json,
        };
    }

    /// <summary>
    /// Adds a new object to a fresh entry. The result has the tags of both, and expires with the earlier one. The old object stays first,
    /// where earlier releases read it. Null if the entry has nothing to keep.
    /// </summary>
    /// <param name="held">The present entry, with the time that remains now.</param>
    /// <param name="made">The entry of the new object alone.</param>
    /// <param name="shape">The shape of the new object.</param>
    public static HybridEntry? Join(in HybridEntry held, in HybridEntry made, TypeShape shape)
    {
        if (held is not { HasObject: true, IsNull: false, IsChecked: true } || !made.IsStamped)
        {
            return null;
        }

        var others = OtherObjects(held.Payload, shape);
        ulong[] tags = [.. TagsOf(held).Union(TagsOf(made))];
        if (others.Count == 0 || tags.Length > HybridEntry.MaximumTags)
        {
            return null;
        }

        var payload = others
            .TakeLast(MaximumObjects - 1)
            .Reverse()
            .Aggregate(made.Payload, static (rest, one) => (one with { Rest = rest }).ToBytes());
        var earlier = held.FreshFor < made.FreshFor ? held : made;
        return made with
        {
            StartedAt = held.StartedAt,
            Origin = held.Origin,
            Lifetime = earlier.Lifetime,
            Remaining = Expiration.AddSaturated(earlier.FreshFor, made.Staleness),
            Tags = MemoryMarshal.AsBytes(tags.AsSpan()).ToArray(),
            Payload = payload,
        };
    }

    private static List<StampedJson> OtherObjects(ReadOnlyMemory<byte> payload, TypeShape shape)
    {
        List<StampedJson> others = [];
        for (var one = StampedJson.Read(payload); !one.Json.IsEmpty; one = StampedJson.Read(one.Rest))
        {
            // Bytes without a stamp may come from any serializer, and only JSON can be followed by more.
            using var unstamped = one.Hash == 0 ? shape.TryParse(one.Json) : null;
            if (one.Hash == 0 ? unstamped is not null : one.Hash != shape.Hash)
            {
                others.Add(one);
            }
        }

        return others;
    }

    private static ulong[] TagsOf(in HybridEntry entry) => MemoryMarshal.Cast<byte, ulong>(entry.Tags.Span).ToArray();
}
