using System.Buffers;
using DistCache.Entries;
using DistCache.Persistence;
using DistCache.Storage;

namespace DistCache.Restart;

/// <summary>Passes all entries of the store to a snapshot, about a megabyte at a time.</summary>
internal sealed class SnapshotSource : IScanVisitor
{
    private const int PieceBytes = 1 << 20;

    private readonly ArrayBufferWriter<byte> _piece = new(PieceBytes);

    /// <summary>Each piece is valid until the next one.</summary>
    public static IEnumerable<ReadOnlyMemory<byte>> Read(EntryStore store)
    {
        var source = new SnapshotSource();
        foreach (var (_, clear) in store.Cleared.Since(0))
        {
            RecordFormat.WriteKey(
                source.Reserve(RecordFormat.KeyBytes(clear.Prefix.Length)),
                RecordKind.Clear,
                clear.Prefix.Span,
                clear.Version
            );
        }

        // Scan all slots, because a slot that is empty now may have entries when the scan reaches it.
        var (slots, cursor) = (SlotSet.All(), default(ScanCursor));
        for (var isEnd = false; !isEnd; )
        {
            isEnd = store.Visit(slots, ref cursor, source);
            yield return source._piece.WrittenMemory;
            source._piece.ResetWrittenCount();
        }
    }

    /// <summary>One entry always fits.</summary>
    public bool Visit(ReadOnlySpan<byte> key, in EntryInfo info, StoredValue value)
    {
        var length = RecordFormat.EntryBytes(key.Length, info, value.Length);
        if (_piece.WrittenCount > 0 && length > PieceBytes - _piece.WrittenCount)
        {
            return false;
        }

        value.CopyTo(RecordFormat.WriteEntry(Reserve(length), key, info));
        return true;
    }

    private Span<byte> Reserve(int length)
    {
        var room = _piece.GetSpan(length)[..length];
        _piece.Advance(length);
        return room;
    }
}
