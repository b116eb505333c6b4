using System.Buffers.Binary;
using System.Collections.Concurrent;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// When each tag was last removed. An object whose factory started before that is stale. A tag is known by its hash: if two have the same one, an object is made again
/// without need. Reads take no lock; <see cref="ClearedPrefixes"/> makes one change at a time.
/// </summary>
/// <remarks>
/// A removal must be remembered for as long as an older object may live, which nothing limits. So if there are too many, the oldest ones are replaced by one time
/// before which every tagged object is stale. The tag that each object of a cache has stays: it also concerns objects without a tag.
/// </remarks>
internal sealed class RemovedTags
{
    /// <summary>The number of tags that are known one by one.</summary>
    public const int Maximum = 10_000;

    /// <summary>So many of the oldest go at once, so that they need not be sorted for each new one.</summary>
    private const int ReplacedAtOnce = 1_000;

    /// <summary>The first byte of a record in messages, followed by the tag's hash. No text key begins with it, and no lock.</summary>
    private const byte Mark = 0xFE;

    private const int RecordBytes = 1 + sizeof(ulong);

    /// <summary>The hash of a tag that each object of a cache has begins with this bit, and no other one does.</summary>
    private const ulong EverythingBit = 1UL << 63;

    /// <summary>Stands for all tags but those.</summary>
    private static readonly byte[] AnyTag = [Mark];

    private readonly ConcurrentDictionary<ulong, Removal> _removals = new();
    private Removal _any;
    private ulong _anyClock;
    private int _changes;

    public bool IsEmpty => RemovalCount == 0;

    /// <summary>Another number after each removal. Who has checked an object need not do so again before that.</summary>
    public int RemovalCount => Volatile.Read(ref _changes);

    /// <summary>The number of tags that are known one by one. The dictionary would take all its locks to count them.</summary>
    public int Count { get; private set; }

    /// <summary>The tag with this hash.</summary>
    public static ulong ToTag(ulong hash) => hash & ~EverythingBit;

    /// <summary>The tag with this hash that each object of a cache has.</summary>
    public static ulong ToEverything(ulong hash) => hash | EverythingBit;

    /// <summary>The form of a tag in a <see cref="PrefixClear"/>.</summary>
    public static byte[] ToRecord(ulong tag)
    {
        var record = new byte[RecordBytes];
        record[0] = Mark;
        BinaryPrimitives.WriteUInt64LittleEndian(record.AsSpan(1), tag);
        return record;
    }

    /// <summary>Whether a cleared prefix is a tag.</summary>
    public static bool IsRecord(ReadOnlySpan<byte> prefix) => prefix.Length > 0 && prefix[0] == Mark;

    /// <summary>Whether the tag was removed after <paramref name="clock"/>.</summary>
    public bool IsRemovedSince(ulong tag, ulong clock) =>
        (_removals.TryGetValue(tag, out var removal) && removal.Version.Clock > clock)
        || (!IsEverything(tag) && Volatile.Read(ref _anyClock) > clock);

    /// <summary>Remembers a removal. False if a later one is known.</summary>
    public bool Add(in PrefixClear clear, long number)
    {
        var removal = new Removal(clear.Version, number);
        if (clear.Prefix.Length != RecordBytes)
        {
            return TryReplaceOldest(removal);
        }

        var tag = BinaryPrimitives.ReadUInt64LittleEndian(clear.Prefix.Span[1..]);
        if (
            (clear.Version <= _any.Version && !IsEverything(tag))
            || (_removals.TryGetValue(tag, out var known) && known.Version >= clear.Version)
        )
        {
            return false;
        }

        Count += _removals.TryAdd(tag, removal) ? 1 : 0;
        _removals[tag] = removal;
        if (Count > Maximum)
        {
            var last = _removals
                .Where(static removal => !IsEverything(removal.Key))
                .Select(static removal => removal.Value.Version)
                .Order()
                .ElementAt(ReplacedAtOnce - 1);
            TryReplaceOldest(new Removal(last, number));
        }

        Interlocked.Increment(ref _changes);
        return true;
    }

    /// <summary>The removals with a higher number, for other members.</summary>
    public IEnumerable<(long Number, PrefixClear Clear)> Since(long number)
    {
        var removals = _removals
            .Where(removal => removal.Value.Number > number)
            .Select(static removal => (removal.Value.Number, new PrefixClear(ToRecord(removal.Key), removal.Value.Version)));
        return _any.Number > number ? removals.Append((_any.Number, new PrefixClear(AnyTag, _any.Version))) : removals;
    }

    private static bool IsEverything(ulong tag) => (tag & EverythingBit) != 0;

    /// <summary>Replaces all removals up to a version by one of every tag.</summary>
    private bool TryReplaceOldest(in Removal removal)
    {
        if (removal.Version <= _any.Version)
        {
            return false;
        }

        // Before the others go, or a reader would find neither.
        _any = removal;
        Volatile.Write(ref _anyClock, removal.Version.Clock);
        foreach (var (tag, old) in _removals)
        {
            if (old.Version <= removal.Version && !IsEverything(tag))
            {
                Count -= _removals.TryRemove(tag, out _) ? 1 : 0;
            }
        }

        Interlocked.Increment(ref _changes);
        return true;
    }

    private readonly record struct Removal(EntryVersion Version, long Number);
}
