using System.Buffers;

namespace DistCache.Entries;

/// <summary>
/// Learns of each change of a node's entries, after the change. The caller is a read or a write of the application: an implementation only copies what it needs, and does
/// not throw. Changes of one key may arrive in another order than they were made; versions tell which one is later. Entries of a cleared prefix are
/// told under their shard's lock, so an implementation must not call the store.
/// </summary>
internal interface IEntryJournal
{
    /// <summary>The entry was stored. A tombstone has no value.</summary>
    void Stored(ReadOnlySpan<byte> key, in EntryInfo info, in ReadOnlySequence<byte> value);

    /// <summary>The entry, which has a sliding expiration, was used.</summary>
    void Used(ReadOnlySpan<byte> key, EntryVersion version, long lastAccess);

    /// <summary>The entry was removed here without a tombstone, because other nodes own it.</summary>
    void Forgotten(ReadOnlySpan<byte> key, EntryVersion version);

    /// <summary>All older entries with this prefix were removed.</summary>
    void Cleared(in PrefixClear clear);

    /// <summary>All entries were dropped, without a trace.</summary>
    void ClearedAll();
}
