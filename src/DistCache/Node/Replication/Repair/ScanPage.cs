using DistCache.Entries;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>As many entries of the store as go into one message. One entry always fits.</summary>
/// <param name="isWanted">False skips an entry.</param>
/// <param name="copy">Copies what is needed of an entry. Both functions may run under a lock of the store.</param>
/// <param name="maximumBytes">The limit for keys and values; null if no values are copied.</param>
internal sealed class ScanPage<T>(
    Func<ReadOnlySpan<byte>, EntryInfo, bool> isWanted,
    Func<byte[], EntryInfo, StoredValue, T> copy,
    int? maximumBytes = null
) : IScanVisitor
{
    /// <summary>This many keys of ordinary length easily fit into a message.</summary>
    private const int MaximumEntries = 1_000;

    private const int MaximumKeyBytes = 256 << 10;

    /// <summary>Skipping this many entries takes about a millisecond; then the caller gets its turn.</summary>
    private const int MaximumSkipped = 10_000;

    private int _bytes;
    private int _skipped;

    public bool WantsAge { get; init; }

    public List<T> Entries { get; } = [];

    /// <summary>The keys of the page that are not among <see cref="Entries"/>, because their values must be loaded from disk.</summary>
    public List<byte[]> OnDisk { get; } = [];

    /// <summary>Scans the keys of some slots. Each page is read when the caller asks for it, and may be empty.</summary>
    public static IEnumerable<(List<T> Entries, bool IsLast)> Scan(
        EntryStore store,
        SlotSet slots,
        Func<ReadOnlySpan<byte>, EntryInfo, bool> isWanted,
        Func<byte[], EntryInfo, T> copy
    )
    {
        var cursor = default(ScanCursor);
        for (var isLast = slots.IsEmpty; !isLast; )
        {
            var page = new ScanPage<T>(isWanted, (key, info, _) => copy(key, info));
            isLast = store.Visit(slots, ref cursor, page);
            yield return (page.Entries, isLast);
        }
    }

    public bool Visit(ReadOnlySpan<byte> key, in EntryInfo info, StoredValue value)
    {
        if (!isWanted(key, info))
        {
            return ++_skipped < MaximumSkipped;
        }

        _bytes += key.Length + (maximumBytes is null ? 0 : value.Length);
        var count = Entries.Count + OnDisk.Count;
        if (count == MaximumEntries || (count > 0 && _bytes > (maximumBytes ?? MaximumKeyBytes)))
        {
            return false;
        }

        if (maximumBytes is not null && value.IsOnDisk)
        {
            OnDisk.Add(key.ToArray());
        }
        else
        {
            Entries.Add(copy(key.ToArray(), info, value));
        }

        return true;
    }
}
