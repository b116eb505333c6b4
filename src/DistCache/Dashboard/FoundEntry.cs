using System.Buffers.Binary;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Hybrid;
using DistCache.OutputCache;

namespace DistCache.Dashboard;

/// <summary>The result of looking up a key. The version is null if the entry does not exist.</summary>
internal sealed record FoundEntry(string[] Owners, int Slot, string? Version, long? MillisecondsLeft, int? Bytes, string? Value)
{
    private const int LongestValueShown = 1_000;
    private const string Invalidated = "The entry is invalidated, by a tag or with its whole cache. The application gets a miss.";

    /// <summary>Says why the entry has no value that the application would get.</summary>
    public string? Note { get; init; }

    /// <summary>The entry is invalidated or expired. <see cref="MillisecondsLeft"/> is then its time left in memory.</summary>
    public bool IsStale { get; init; }

    /// <summary>Applies the rules by which the application's caches ignore a stored object or page.</summary>
    public FoundEntry WithFreshness(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> stored, ClusterTags clusterTags)
    {
        var name = new KeyName(key);
        var prefix = key[..^name.Name.Length];
        if (name.Kind == KeyKind.OutputCache && !PageIn(stored).IsEmpty && OutputCacheHeader.TryRead(stored.ToArray()) is { } page)
        {
            return IsInvalidated(prefix, page.StartedAt, page.Tags.Span, clusterTags) ? Stale(Invalidated) : this;
        }

        var entry = HybridEntry.Read(stored, default, MillisecondsLeft ?? Expiration.Never);
        if (name.Kind is not (KeyKind.HybridCache or KeyKind.Source) || !(entry.HasObject || entry.IsPlaceholder))
        {
            return this;
        }

        return IsInvalidated(prefix, entry.StartedAt, entry.Tags.Span, clusterTags) ? Stale(Invalidated)
            : entry.FreshFor <= 0 ? Stale("The entry has expired. It is kept only as a stale value.")
            : this with { MillisecondsLeft = MillisecondsLeft is null ? null : entry.FreshFor };
    }

    /// <summary>Adds the length and the beginning of the value, without the header that the library has put before it.</summary>
    public FoundEntry WithValue(KeyKind kind, ReadOnlyMemory<byte> stored, bool isShown)
    {
        var (value, note) = kind switch
        {
            KeyKind.HybridCache or KeyKind.Source => ObjectIn(stored),
            KeyKind.OutputCache => (PageIn(stored), null),
            KeyKind.Lock => (default, "This is a lock."),
            _ => (stored, null),
        };
        var isCut = value.Length > LongestValueShown;
        return this with
        {
            Bytes = value.Length,
            Note = note,
            Value = isShown && note is null ? ShownKey.TextOf(isCut ? Cut(value.Span) : value.Span) + (isCut ? "…" : "") : null,
        };
    }

    /// <summary>Each entry also has the wildcard tag of its cache, which is hashed with the prefix of the cache's keys.</summary>
    private static bool IsInvalidated(ReadOnlySpan<byte> prefix, ulong startedAt, ReadOnlySpan<byte> tags, ClusterTags clusterTags)
    {
        for (; tags.Length > 0; tags = tags[sizeof(ulong)..])
        {
            if (clusterTags.IsRemovedSince(BinaryPrimitives.ReadUInt64LittleEndian(tags), startedAt))
            {
                return true;
            }
        }

        var wildcard = TagNumber.OfWildcard(StableHash.Compute("*"u8, StableHash.Compute(Encoding.UTF8.GetString(prefix))));
        return clusterTags.IsRemovedSince(wildcard, startedAt);
    }

    private FoundEntry Stale(string note) => this with { IsStale = true, Note = note, Value = null };

    private static (ReadOnlyMemory<byte> Value, string? Note) ObjectIn(ReadOnlyMemory<byte> stored) =>
        HybridEntry.Read(stored, default, 0) switch
        {
            { HasObject: true, IsNull: true } => (default, "The cached value is null."),
            { HasObject: true } entry => (entry.Payload, null),
            { IsPlaceholder: true } => (default, "The object is kept only in the local caches."),
            { Claim: not 0 } => (default, "A factory is creating the object."),

            // The application has stored its own value under a key with the library's prefix.
            _ => (stored, null),
        };

    private static ReadOnlyMemory<byte> PageIn(ReadOnlyMemory<byte> stored) => stored[OutputCacheHeader.LengthIn(stored.Span)..];

    /// <summary>Does not cut a character of UTF-8 in two.</summary>
    private static ReadOnlySpan<byte> Cut(ReadOnlySpan<byte> value)
    {
        var end = LongestValueShown;
        while (end > LongestValueShown - 3 && (value[end] & 0xC0) == 0x80)
        {
            end--;
        }

        return value[..end];
    }
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(ClusterPicture))]
[JsonSerializable(typeof(FoundEntry))]
[JsonSerializable(typeof(SearchResult))]
internal sealed partial class DashboardJson : JsonSerializerContext;
