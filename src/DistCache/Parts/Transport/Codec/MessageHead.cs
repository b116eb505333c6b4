namespace DistCache.Transport;

/// <summary>The first three elements of every message, <c>[kind, id, clock, field, …]</c>.</summary>
/// <param name="Kind">The kind of message.</param>
/// <param name="Id">The request id, which the client chooses and the reply repeats. Unique among the channel's pending requests.</param>
/// <param name="Clock">The sender's hybrid clock.</param>
/// <param name="Fields">The number of elements that follow the head.</param>
internal readonly record struct MessageHead(MessageKind Kind, uint Id, ulong Clock, int Fields)
{
    public const int Elements = 3;

    /// <summary>
    /// Even kinds are requests; odd kinds are replies and notifications. An unknown request is answered with a fault. Any other unknown
    /// message is ignored.
    /// </summary>
    public bool IsRequest => ((uint)Kind & 1) == 0;
}
