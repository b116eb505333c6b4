using System.Diagnostics.CodeAnalysis;
using DistCache.Serialization;

namespace DistCache.Hybrid;

/// <summary>What belongs to one <see cref="ClusterHybridCache"/>, and not to the other caches of its node.</summary>
/// <param name="store">What the caches of a node share.</param>
/// <param name="prefix">The prefix of each key.</param>
/// <param name="settings">The defaults and limits.</param>
/// <param name="losses">What is done about objects that do not survive their serializer.</param>
/// <param name="tables">The tables that all caches with this prefix share on the node; null for new tables.</param>
internal sealed class CacheScope(HybridStore store, string prefix, HybridSettings settings, ILossPolicy losses, LocalTables? tables = null)
{
    private readonly LocalTables _tables = tables ?? new(store, prefix);

    public HybridStore Store { get; } = store;

    public string Prefix { get; } = prefix;

    public HybridSettings Settings { get; } = settings;

    public ILossPolicy Losses { get; } = losses;

    /// <summary>
    /// The factories of a source always load from its database. Any other cache may have the only copy of an object, which applications
    /// store with <c>SetAsync</c> and read with a factory that returns null.
    /// </summary>
    public bool IsOfSource => Losses is LossRefusal;

    /// <summary>The tag that each object of the cache has.</summary>
    public ulong Everything { get; } = HybridStore.TagOf(prefix, HybridStore.Everything);

    public ObjectTable Objects => _tables.Objects;

    public FlightTable Flights => _tables.Flights;

    /// <summary>Whether the entry has an object or a placeholder that is not expired, and none of whose tags was removed.</summary>
    public bool IsFresh(in HybridEntry entry) =>
        (entry.HasObject || entry.IsPlaceholder) && entry.FreshFor > 0 && !Store.IsRemoved(entry.StartedAt, entry.Tags.Span, Everything);

    /// <summary>Whether the entry has an object to fall back on: the object may be expired, but none of its tags was removed.</summary>
    public bool HasFallback([NotNullWhen(true)] HybridEntry? entry) =>
        entry is { HasObject: true, Remaining: > 0 } old && !Store.IsRemoved(old.StartedAt, old.Tags.Span, Everything);

    /// <summary>The hashes of tags, as entries store them.</summary>
    /// <exception cref="ArgumentException">A tag is not allowed, or there are too many.</exception>
    public ReadOnlyMemory<byte> Encode(IEnumerable<string>? tags)
    {
        string[] all = tags is null ? [] : [.. tags.Distinct()];
        if (
            all.Length > HybridEntry.MaximumTags
            || Array.Exists(all, static tag => string.IsNullOrWhiteSpace(tag) || tag == HybridStore.Everything)
        )
        {
            throw new ArgumentException(
                $"A tag is empty or \"{HybridStore.Everything}\", which stands for all objects, "
                    + $"or there are more than {HybridEntry.MaximumTags}.",
                nameof(tags)
            );
        }

        return HybridStore.EncodeTags(Prefix, all);
    }

    /// <summary>
    /// Called when a caller in this process has set or removed the key. Discards the kept object and the results of running factories.
    /// </summary>
    public void Overwrite(string key)
    {
        // In this order: a flight keeps its object either before it is marked, or not at all.
        foreach (var flight in Flights.Of(key))
        {
            flight.Overwrite();
        }

        Objects.Forget(key);
    }
}
