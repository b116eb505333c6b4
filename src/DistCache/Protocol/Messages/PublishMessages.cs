namespace DistCache.Protocol;

/// <summary>Brings a published message to a member. The reply is an <see cref="Ack"/>, whether or not anything subscribes there.</summary>
/// <param name="Sender">The member that publishes. A connection does not tell it: that may be older than the member's incarnation.</param>
/// <param name="Number">The sender numbers its messages from 1 on. Each goes to all members, so a gap is a loss.</param>
/// <param name="ChannelName">The channel's name.</param>
/// <param name="Message">What was published.</param>
internal sealed record PublishRequest(NodeIdentity Sender, long Number, ReadOnlyMemory<byte> ChannelName, ReadOnlyMemory<byte> Message)
    : PeerRequest
{
    public override PeerChannel Channel => Message.Length > PeerLimits.InlineBytes ? PeerChannel.Bulk : PeerChannel.Data;

    public override TimeSpan ExtraTime => PeerLimits.TimeFor(Message.Length);
}

/// <summary>Tells a member that watches keys which ones have changed. The reply is an <see cref="Ack"/>.</summary>
/// <param name="Sender">The member whose callers have changed them.</param>
/// <param name="Number">The sender numbers these requests from 1 on. Each goes to all members that watch.</param>
/// <param name="Keys">Keys that were written or removed.</param>
/// <param name="Prefixes">Prefixes that were cleared.</param>
internal sealed record KeysChangedRequest(
    NodeIdentity Sender,
    long Number,
    IReadOnlyList<ReadOnlyMemory<byte>> Keys,
    IReadOnlyList<ReadOnlyMemory<byte>> Prefixes
) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>Asks a member for the numbers of the last messages that it has sent. Only members with a subscriber ask.</summary>
/// <param name="Sender">The member that asks.</param>
/// <param name="Watches">The sender wants a <see cref="KeysChangedRequest"/> for each change, until it has not asked for a while.</param>
internal sealed record LastNumbersRequest(NodeIdentity Sender, bool Watches) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}

/// <summary>The reply to a <see cref="LastNumbersRequest"/>.</summary>
/// <param name="Sender">The member that answers. After a restart it has another incarnation and counts from 1 again.</param>
/// <param name="Published">The number of its last <see cref="PublishRequest"/>; 0 if there was none.</param>
/// <param name="Changed">The number of its last <see cref="KeysChangedRequest"/>. Changes that no member watched count too, as one.</param>
internal sealed record LastNumbersReply(NodeIdentity Sender, long Published, long Changed) : PeerReply;
