using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Near;

/// <summary>
/// The copies that this node keeps of other nodes' entries, as reads, writes and the messages of other nodes see them. It also says whether an entry that was read
/// earlier, here or there, is still the current one: see <c>EntryReader</c>.
/// </summary>
internal interface INearCopies
{
    /// <summary>Reads a copy. A miss if there is none, or if it may be out of date.</summary>
    LookupOutcome Read(
        ReadOnlySpan<byte> key,
        Slot slot,
        Span<byte> destination,
        out EntryInfo info,
        out int valueLength,
        out EntryTicket ticket
    );

    /// <summary>Called before a read is sent to the primary. What changes from here on ends the ticket.</summary>
    NearTicket Begin(ReadOnlySpan<byte> key, Slot slot, RoutingSnapshot routing);

    /// <summary>Keeps the value that the primary has answered, unless the ticket has ended. <paramref name="age"/> is the time since it was asked.</summary>
    void Keep(in NearTicket ticket, ReadOnlySpan<byte> key, ReadReply reply, TimeSpan age);

    /// <summary>Called before this node reads an entry from its own memory that it leads. The ticket ends when the entry changes.</summary>
    EntryTicket BeginLocal(ReadOnlySpan<byte> key);

    /// <summary>Whether the entry that was read under this ticket is still the current one.</summary>
    /// <param name="ticket">The ticket.</param>
    /// <param name="now">The present timestamp.</param>
    bool IsCurrent(in EntryTicket ticket, long now);

    /// <summary>This node has stored another version of the key, or a caller on it begins to write it: the next read must not find the copy.</summary>
    void Forget(ReadOnlySpan<byte> key);

    void Clear(in PrefixClear clear);

    void Drop(NodeIdentity from, DropRequest drop);

    void Recall(NodeIdentity from, RecallRequest recall);

    /// <summary>This node stops: it hears of no more changes.</summary>
    void Close();
}

/// <summary>What must still be true for the answer to a read to be kept.</summary>
/// <param name="Holder">See <see cref="ReadRequest.Holder"/>; 0 if it is not kept.</param>
/// <param name="Generation">Ends when all copies from this primary go.</param>
/// <param name="BucketStamp">Ends when the copies in the key's bucket go.</param>
internal readonly record struct NearTicket(uint Holder, uint Generation, uint BucketStamp);

/// <summary>What must still be true for an entry that was read to be the current one. The default value never is.</summary>
/// <param name="Primary">The primary's index in the slot map; <see cref="Here"/> for this node.</param>
/// <param name="Bucket">The key's <see cref="KeyBucket"/>.</param>
/// <param name="Generation">Ends with the lease from that primary, or when this node's slots change.</param>
/// <param name="BucketStamp">Ends when an entry in the bucket changes.</param>
/// <param name="Clears">Ends when entries are removed by prefix.</param>
internal readonly record struct EntryTicket(ushort Primary, ushort Bucket, uint Generation, uint BucketStamp, uint Clears)
{
    public const ushort Here = ushort.MaxValue;

    /// <summary>The entry's key, so that its owners can be told of later uses. <c>EntryReader</c> sets it.</summary>
    public ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>The version that was read, for the same purpose.</summary>
    public EntryVersion Version { get; init; }
}
