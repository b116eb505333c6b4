using System.Runtime.InteropServices;
using DistCache.Entries;

namespace DistCache.Persistence;

/// <summary>What the logs of a set say in the end about an entry that one of its records has.</summary>
internal enum EntryFate : byte
{
    /// <summary>The node held the entry when the set ended.</summary>
    Held,

    /// <summary>A later record replaces the entry, or says that it was handed off or evicted.</summary>
    Gone,

    /// <summary>The entry was evicted while another node might still have had an older version.</summary>
    GoneWithTombstone,
}

/// <summary>
/// The last word of a set's logs on each key. With it the loader stores only what the node held in the end. So a loaded entry can be served
/// at once, no record needs to remove anything from the running cache, and old writes do not evict what was in use.
/// </summary>
/// <remarks>Keys are known by a 64-bit hash. The table takes about 60 bytes for each key in the logs, and only during the load.</remarks>
/// <param name="seed">A random number, so that no caller can choose keys that collide.</param>
internal sealed class LatestRecords(ulong seed)
{
    private readonly Dictionary<ulong, Latest> _latest = [];

    /// <summary>Whether a log has the recency of all entries, as after a graceful stop. That of the snapshot is then out of date.</summary>
    public bool HasRecency { get; private set; }

    /// <summary>Notes a record of a log. Records must come in their order.</summary>
    public void Add(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        switch (kind)
        {
            case RecordKind.Entry:
                var entry = RecordFormat.ReadEntry(body);
                Note(entry.Key.Span, entry.Info.Version, EntryFate.Held);
                break;
            case RecordKind.Use:
                var use = RecordFormat.ReadUse(body);
                Note(use.Key.Span, use.Version, fate: null, use.LastAccess);
                break;
            case RecordKind.Forget:
                var forgotten = RecordFormat.ReadKey(body);
                Note(forgotten.Key.Span, forgotten.Version, EntryFate.Gone);
                break;
            case RecordKind.Evicted:
                var evicted = RecordFormat.ReadEvicted(body);
                Note(evicted.Key.Span, evicted.Version, evicted.LeavesTombstone ? EntryFate.GoneWithTombstone : EntryFate.Gone);
                break;

            case RecordKind.Recency:
                HasRecency = true;
                break;
        }
    }

    /// <summary>What has become of an entry, and its last use that the logs have; 0 for none.</summary>
    public (EntryFate Fate, long LastUse) Find(ReadOnlySpan<byte> key, EntryVersion version) =>
        _latest.Count == 0 || !_latest.TryGetValue(StableHash.Compute(key, seed), out var latest) || version > latest.Version
            ? (EntryFate.Held, 0)
        : version == latest.Version ? (latest.Fate, latest.LastUse)
        : (EntryFate.Gone, 0);

    /// <summary>Records of one key may be out of order, so the highest version counts. Of equal versions the last record counts.</summary>
    private void Note(ReadOnlySpan<byte> key, EntryVersion version, EntryFate? fate, long lastUse = 0)
    {
        ref var latest = ref CollectionsMarshal.GetValueRefOrAddDefault(_latest, StableHash.Compute(key, seed), out _);
        if (version > latest.Version)
        {
            latest = new Latest(version, fate ?? EntryFate.Held, lastUse);
        }
        else if (version == latest.Version)
        {
            latest = new Latest(version, fate ?? latest.Fate, Math.Max(lastUse, latest.LastUse));
        }
    }

    private readonly record struct Latest(EntryVersion Version, EntryFate Fate, long LastUse);
}
