namespace DistCache.Protocol;

/// <summary>Asks a member for its numbers.</summary>
/// <param name="EventsAfter">
/// How many lines of the member's log the asker knows: the reply has the later ones, and the operations of the application, which the member counts only while it is asked for them.
/// Null for neither.
/// </param>
internal sealed record StatusRequest(long? EventsAfter) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The reply: JSON, because nothing but hints depends on it, and another release may have other fields.</summary>
internal sealed record StatusReply(ReadOnlyMemory<byte> Json) : PeerReply;
