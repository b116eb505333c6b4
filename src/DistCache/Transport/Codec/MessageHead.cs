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

/// <summary>
/// The kinds of message that control the channel itself. <see cref="MessageFormat.All"/> has the numbers of all other kinds.
/// </summary>
internal enum MessageKind : uint
{
    /// <summary>The first message in each direction.</summary>
    Hello = 1,

    /// <summary>Shows that the sender knows the shared secret.</summary>
    Proof = 3,

    /// <summary>A part of a message that is too long to be sent in one piece.</summary>
    Chunk = 5,

    /// <summary>The sender has abandoned the chunked message with this id.</summary>
    Abandon = 7,

    /// <summary>The request failed; the message carries the reason.</summary>
    Fault = 9,

    /// <summary>The reply is too long for this channel: ask again on the bulk channel.</summary>
    AskOnBulk = 11,
}
