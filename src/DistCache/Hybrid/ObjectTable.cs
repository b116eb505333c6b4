using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using DistCache.Entries;

namespace DistCache.Hybrid;

/// <summary>
/// The objects of immutable types that callers got lately. The next caller gets the same one, without a serializer and without a message, for as long as the entry is certain to
/// be unchanged.
/// </summary>
/// <param name="store">What the caches of a node share.</param>
/// <param name="everything">The tag that each object of the cache has.</param>
internal sealed class ObjectTable(HybridStore store, ulong everything)
{
    /// <summary>Then the entry is read again, so that an object does not outlive an evicted entry for long.</summary>
    private static readonly TimeSpan LongestLife = TimeSpan.FromSeconds(10);

    /// <summary>What an object takes besides its content and its key, roughly.</summary>
    private const int ObjectBytes = 256;

    private const int Buckets = 256;

    private readonly ConcurrentDictionary<string, KeptObject> _objects = new();

    /// <summary>Counts for each part of the keys what callers on this node have set or removed.</summary>
    private readonly uint[] _changes = new uint[Buckets];

    /// <summary>Finds an object that is certain to be the current one.</summary>
    /// <param name="key">The key as the caller gave it.</param>
    /// <param name="isOwn">The caller wants none of the cluster, so an object that only this node has will do.</param>
    /// <param name="value">The object.</param>
    public bool TryGet<T>(string key, bool isOwn, [MaybeNullWhen(false)] out T value)
    {
        if (_objects.TryGetValue(key, out var kept) && kept is KeptObject<T> typed && (isOwn || kept.Ticket is not null) && IsCurrent(kept))
        {
            // Read before written: otherwise each hit on each thread would claim the cache line.
            if (!kept.IsUsed)
            {
                kept.IsUsed = true;
            }

            value = typed.Value;
            return true;
        }

        value = default;
        return false;
    }

    /// <summary>Keeps the object of an entry.</summary>
    /// <param name="key">The key as the caller gave it.</param>
    /// <param name="value">The object.</param>
    /// <param name="entry">The entry.</param>
    /// <param name="milliseconds">How long it may be used.</param>
    /// <param name="isOwn">No other node has it.</param>
    public void Keep<T>(string key, T value, in HybridEntry entry, double milliseconds, bool isOwn = false)
    {
        var bytes = ObjectBytes + (sizeof(char) * key.Length) + entry.Ticket.Key.Length + entry.Tags.Length + entry.Payload.Length;
        var life = TimeSpan.FromMilliseconds(isOwn ? Math.Min(milliseconds, TimeSpan.MaxValue.TotalMilliseconds / 2) : Math.Min(milliseconds, LongestLife.TotalMilliseconds));
        if (life <= TimeSpan.Zero || (!isOwn && entry.Ticket == default) || !store.Objects.MayKeep(bytes))
        {
            return;
        }

        var now = store.Time.GetUtcNow();
        var kept = new KeptObject<T>(_objects, key, bytes, value)
        {
            Ticket = isOwn ? null : entry.Ticket,
            End = Expiration.AddSaturated(store.Time.GetTimestamp(), (long)Math.Min(life.TotalSeconds * store.Time.TimestampFrequency, long.MaxValue / 2)),
            EndOn = life < DateTimeOffset.MaxValue - now ? now + life : DateTimeOffset.MaxValue,
            StartedAt = entry.StartedAt,
            Tags = entry.Tags.ToArray(),
        };
        _objects[key] = kept;
        store.Objects.Add(kept);
    }

    /// <summary>Keeps an object that no other node has, in a form that <see cref="TryGet"/> finds again.</summary>
    /// <param name="key">The key as the caller gave it.</param>
    /// <param name="value">The object, or its entry.</param>
    /// <param name="entry">The object as an entry.</param>
    /// <param name="milliseconds">How long it may be used.</param>
    /// <param name="changes">What <see cref="ChangesOf"/> was before the object was made. If it is another number now, the object may be out of date.</param>
    public void KeepOwn<T>(string key, T value, in HybridEntry entry, double milliseconds, uint changes)
    {
        Keep(key, value, entry, milliseconds, isOwn: true);
        if (ChangesOf(key) != changes)
        {
            _objects.TryRemove(key, out _);
        }
    }

    public uint ChangesOf(string key) => Volatile.Read(ref _changes[BucketOf(key)]);

    /// <summary>A caller on this node has set or removed the key.</summary>
    public void Forget(string key)
    {
        Interlocked.Increment(ref _changes[BucketOf(key)]);
        _objects.TryRemove(key, out _);
    }

    private static int BucketOf(string key) => key.GetHashCode(StringComparison.Ordinal) & (Buckets - 1);

    /// <summary>One reading of the clock serves expiration and lease.</summary>
    private bool IsCurrent(KeptObject kept)
    {
        var now = store.Time.GetTimestamp();
        return now < kept.End
            && (kept.Ticket is not { } ticket || store.IsCurrent(ticket, now))
            && (kept.CheckedRemovals == store.TagRemovals || HasItsTags(kept))
            && (store.HasSystemTime || store.Time.GetUtcNow() < kept.EndOn);
    }

    private bool HasItsTags(KeptObject kept)
    {
        // In this order: a removal in between is checked the next time.
        var removals = store.TagRemovals;
        if (store.IsRemoved(kept.StartedAt, kept.Tags.Span, everything))
        {
            return false;
        }

        kept.CheckedRemovals = removals;
        return true;
    }
}
