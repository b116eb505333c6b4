namespace DistCache.Entries;

/// <summary>What must still be true for an entry that was read to be the current one. The default ticket is never current.</summary>
/// <param name="Primary">The primary's index in the slot map; <see cref="Here"/> for this node.</param>
/// <param name="Bucket">Identifies the key's <see cref="KeyBucket"/> at that primary.</param>
/// <param name="Generation">Grows when the lease from that primary ends, and with each routing epoch.</param>
/// <param name="BucketStamp">Grows when an entry in the bucket is written.</param>
/// <param name="Clears">Grows when entries are removed by prefix.</param>
internal readonly record struct EntryTicket(ushort Primary, int Bucket, uint Generation, uint BucketStamp, uint Clears)
{
    public const ushort Here = ushort.MaxValue;

    /// <summary>The entry's key, so that its owners can be told of later uses.</summary>
    public ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>The version that was read, for the same purpose.</summary>
    public EntryVersion Version { get; init; }
}
