namespace DistCache.Protocol;

/// <summary>Asks a primary for a lease: while it lasts, the sender may answer from the copies that it got from that primary.</summary>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
internal sealed record LeaseRequest(ulong SlotMapHash) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The lease, or none.</summary>
/// <param name="Holder">The number under which the primary knows the holder, for <see cref="ReadRequest.Holder"/>. 0 if there is no lease.</param>
/// <param name="Session">With a higher one than before, all copies from this primary must go.</param>
/// <param name="Drops">The number of the last <see cref="DropRequest"/> to this holder. Without all of them the lease does not count.</param>
/// <param name="Milliseconds">How long the lease lasts, from when it was asked for.</param>
internal sealed record LeaseReply(uint Holder, ulong Session, ulong Drops, int Milliseconds) : PeerReply
{
    public static readonly LeaseReply None = new(0, 0, 0, 0);
}

/// <summary>Tells a holder that an entry in this bucket changes.</summary>
internal sealed record DropRequest(ulong Session, ulong Number, uint Bucket) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Tells a member that the sender begins to lead slots, by a new slot map or in place of a silent primary.</summary>
/// <param name="Number">Of two claims the one with the higher number has the later slot map.</param>
/// <param name="SlotMapHash">The hash of the sender's slot map.</param>
/// <param name="Skipped">The primary whose copies must go; the sender itself if it has a new slot map: then all copies must go.</param>
internal sealed record RecallRequest(ulong Number, ulong SlotMapHash, NodeIdentity Skipped) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The copies have gone.</summary>
/// <param name="Number">That of the receiver's own last <see cref="RecallRequest"/> for a new slot map.</param>
/// <param name="SlotMapHash">The slot map in that.</param>
internal sealed record RecallReply(ulong Number, ulong SlotMapHash) : PeerReply;
