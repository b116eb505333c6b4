namespace DistCache.Transport;

/// <summary>The first three elements of every message, <c>[kind, id, clock, field, …]</c>.</summary>
/// <param name="Kind">What the message is.</param>
/// <param name="Id">Chosen by the dialler, not in use on the channel; the reply carries the same.</param>
/// <param name="Clock">The sender's hybrid clock.</param>
/// <param name="Fields">How many elements follow.</param>
internal readonly record struct MessageHead(MessageKind Kind, uint Id, ulong Clock, int Fields)
{
    public const int Elements = 3;

    /// <summary>Even kinds are requests, odd ones are replies and notes: an unknown request is answered with a fault, the others are passed over.</summary>
    public bool IsRequest => ((uint)Kind & 1) == 0;
}

/// <summary>The kinds that concern the channel itself. <see cref="MessageFormat.All"/> has the numbers of the others.</summary>
internal enum MessageKind : uint
{
    /// <summary>The first message each way.</summary>
    Hello = 1,

    /// <summary>Shows that the sender knows the shared secret.</summary>
    Proof = 3,

    /// <summary>A part of a message that is too long to go at once.</summary>
    Chunk = 5,

    /// <summary>The sender gave up what it was sending in chunks under this id.</summary>
    Abandon = 7,

    /// <summary>There is no reply, and why.</summary>
    Fault = 9,

    /// <summary>The reply is too long for this channel: ask again on the bulk channel.</summary>
    AskOnBulk = 11,
}
