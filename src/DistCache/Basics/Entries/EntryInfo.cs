namespace DistCache.Entries;

/// <summary>The metadata of an entry.</summary>
/// <param name="Version">The entry's version. Of two copies the one with the higher version wins.</param>
/// <param name="Expiration">When the entry expires, by this node's clock.</param>
/// <param name="LastAccess">Milliseconds since 1970 by this node's clock. Used only for sliding expiration.</param>
/// <param name="Flags">The kind of entry.</param>
internal readonly record struct EntryInfo(EntryVersion Version, Expiration Expiration, long LastAccess, EntryFlags Flags)
{
    /// <summary>The first millisecond at which the entry is expired.</summary>
    public long DueAt => Expiration.DueAt(LastAccess);

    public bool IsTombstone => (Flags & EntryFlags.Tombstone) != 0;

    public RemainingTime ToRemaining(long now) => Expiration.ToRemaining(LastAccess, now);
}

/// <summary>The values are part of the wire format.</summary>
[Flags]
internal enum EntryFlags : byte
{
    None = 0,

    /// <summary>Records with its version that the key was removed. A tombstone has no value.</summary>
    Tombstone = 1,
}
