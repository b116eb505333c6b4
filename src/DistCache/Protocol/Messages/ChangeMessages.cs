using DistCache.Entries;

namespace DistCache.Protocol;

/// <summary>
/// Asks the node that leads a key to compute its next entry from the present one. Unlike a write it must not be made twice: a second increment would count.
/// </summary>
/// <param name="Key">The entry's key.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
internal abstract record ChangeRequest(ReadOnlyMemory<byte> Key, ulong SlotMapHash) : PeerRequest
{
    /// <summary>A version of the sender that no other request has. The leader knows by it a request that arrives twice.</summary>
    public EntryVersion Id { get; init; }

    /// <summary>
    /// The last reading of the hybrid clock that the new entry's version may have. So a request that is late replaces no write which began
    /// after its deadline. 0 from a node of release 0.2.
    /// </summary>
    public ulong Deadline { get; init; }

    /// <summary>A wrong "there is no entry" would do harm: see <see cref="ChangeReply.AreOwnersSilent"/>.</summary>
    public virtual bool NeedsPresentEntry => true;

    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Adds to a number, which is stored as decimal text. The entry keeps its expiration.</summary>
/// <param name="Key">The entry's key.</param>
/// <param name="By">What to add; negative to subtract.</param>
/// <param name="WhenCreated">The expiration if there is no entry yet, which counts as 0.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
internal sealed record IncrementRequest(ReadOnlyMemory<byte> Key, long By, RemainingTime WhenCreated, ulong SlotMapHash)
    : ChangeRequest(Key, SlotMapHash);

/// <summary>Stores or removes an entry if the present one has the expected version.</summary>
/// <param name="Key">The entry's key.</param>
/// <param name="Condition">Which version is expected.</param>
/// <param name="Expected">The version for <see cref="ChangeCondition.Version"/>.</param>
/// <param name="Remove">Removes the entry; there is no value.</param>
/// <param name="KeepsExpiration">The new entry expires when the present one would. <paramref name="Remaining"/> counts only if there is none.</param>
/// <param name="Remaining">The time until the new entry expires.</param>
/// <param name="Value">The new value.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
internal sealed record CompareAndSetRequest(
    ReadOnlyMemory<byte> Key,
    ChangeCondition Condition,
    EntryVersion Expected,
    bool Remove,
    bool KeepsExpiration,
    RemainingTime Remaining,
    ReadOnlyMemory<byte> Value,
    ulong SlotMapHash
) : ChangeRequest(Key, SlotMapHash)
{
    /// <summary>The condition also holds if the present entry is a lock with this id as its value. Empty for none.</summary>
    public ReadOnlyMemory<byte> LockId { get; init; }

    /// <summary>The entry can be made again at any time, as an object of <c>HybridCache</c> can. It need not wait for silent owners.</summary>
    public bool IsExpendable { get; init; }

    public override bool NeedsPresentEntry => !IsExpendable && (Condition != ChangeCondition.Always || KeepsExpiration);

    public override PeerChannel Channel => Value.Length > PeerLimits.InlineBytes ? PeerChannel.Bulk : PeerChannel.Data;

    /// <summary>The value travels twice: to the leader, and from there to the other owners.</summary>
    public override TimeSpan ExtraTime => 2 * PeerLimits.TimeFor(Value.Length);

    /// <summary>Asks the leader whether a key has no entry, and stores nothing. The outcome <see cref="ChangeOutcome.Changed"/> says yes.</summary>
    public static CompareAndSetRequest IsAbsent(ReadOnlyMemory<byte> key) =>
        new(key, ChangeCondition.Nothing, default, Remove: true, KeepsExpiration: false, default, default, 0);
}

internal enum ChangeCondition : byte
{
    /// <summary>Whatever is there.</summary>
    Always,

    /// <summary>There is no entry.</summary>
    Nothing,

    /// <summary>The entry has exactly this version.</summary>
    Version,
}

internal enum ChangeOutcome : byte
{
    /// <summary>The new entry is stored, in enough copies.</summary>
    Changed,

    /// <summary>The present entry is not the expected one. It stays, and the reply has its version.</summary>
    NotExpected,

    /// <summary>The receiver does not lead the key in its own slot map. Nothing was changed.</summary>
    NotMine,

    /// <summary>The receiver cannot find out what the last acknowledged entry is, or the request is past its deadline. Nothing was changed.</summary>
    Refused,

    /// <summary>Too few copies of the new entry were stored. Whether the change will last is unknown.</summary>
    Unknown,

    /// <summary>Fewer owners of slots are reachable than <see cref="ReplicationOptions.MinimumMembers"/>. Nothing was changed.</summary>
    TooFewMembers,

    /// <summary>The new entry does not fit into the receiver's memory budget. Nothing was changed.</summary>
    TooLarge,

    /// <summary>The present value is no number. Nothing was changed.</summary>
    NoNumber,

    /// <summary>The sum exceeds 64 bits. Nothing was changed.</summary>
    Overflow,

    /// <summary>A member does not know changes yet. Nothing was changed.</summary>
    NotUpgraded,
}

/// <summary>The reply to a <see cref="ChangeRequest"/>.</summary>
/// <param name="Outcome">What happened.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
/// <param name="Version">The version of the new entry, or of the present one that was not expected.</param>
/// <param name="Number">The sum, after an increment.</param>
internal sealed record ChangeReply(ChangeOutcome Outcome, ulong SlotMapHash, EntryVersion Version = default, long Number = 0) : PeerReply
{
    /// <summary>The reason of a refusal: the entry may exist only at members that are silent. Asking again at once is of no use.</summary>
    public bool AreOwnersSilent { get; init; }
}

/// <summary>
/// Sends a copy of a changed entry, which the receiver stores only if it has no other node's version above <paramref name="MadeFrom"/>: that one would be lost. The
/// reply is a <see cref="ReplicateReply"/>.
/// </summary>
/// <param name="Entry">The new entry.</param>
/// <param name="MadeFrom">The version that it was computed from.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
/// <param name="IsTemporary">The receiver need not own the slot.</param>
internal sealed record ChangeCopyRequest(EntryRecord Entry, EntryVersion MadeFrom, ulong SlotMapHash, bool IsTemporary) : PeerRequest
{
    public override PeerChannel Channel => Entry.Value.Length > PeerLimits.InlineBytes ? PeerChannel.Bulk : PeerChannel.Data;

    public override TimeSpan ExtraTime => PeerLimits.TimeFor(Entry.Value.Length);
}
