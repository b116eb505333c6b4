namespace DistCache.Protocol;

/// <summary>Asks a member for its status and statistics.</summary>
/// <param name="EventsAfter">
/// The number of the member's log lines that the sender already has. The reply contains the later lines, and the counts of the
/// application's operations, which the member collects only while it is asked for them. With null the reply contains neither.
/// </param>
internal sealed record StatusRequest(long? EventsAfter) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The member's status as JSON, because the status is only informational and another release may have other fields.</summary>
internal sealed record StatusReply(ReadOnlyMemory<byte> Json) : PeerReply;
