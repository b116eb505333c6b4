using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages of the SWIM membership protocol.</summary>
internal static class MembershipFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<ProbeRequest>(
            MessageKind.Probe,
            answeredBy: MessageKind.ProbeReply,
            write: (ref writer, request) => writer.Write(request.Target).Write(request.Updates),
            read: (ref reader) => new(Target: reader.ReadIdentity(), Updates: reader.ReadMembers())
        ),
        MessageFormat.Reply<ProbeReply>(
            MessageKind.ProbeReply,
            write: (ref writer, reply) => writer.Write(reply.Updates),
            read: (ref reader) => new(Updates: reader.ReadMembers())
        ),
        MessageFormat.Request<IndirectProbeRequest>(
            MessageKind.IndirectProbe,
            answeredBy: MessageKind.IndirectProbeReply,
            write: (ref writer, request) => writer.Write(request.Target).Write(request.Address).Write(request.Updates),
            read: (ref reader) => new(Target: reader.ReadIdentity(), Address: reader.ReadAddress(), Updates: reader.ReadMembers())
        ),
        MessageFormat.Reply<IndirectProbeReply>(
            MessageKind.IndirectProbeReply,
            write: (ref writer, reply) => writer.Write(reply.Reached).Write(reply.Refused).Write(reply.Updates),
            read: (ref reader) => new(Reached: reader.ReadBoolean(), Refused: reader.ReadBoolean(), Updates: reader.ReadMembers())
        ),
        MessageFormat.Request<GossipRequest>(
            MessageKind.Gossip,
            answeredBy: MessageKind.ProbeReply,
            write: (ref writer, request) => writer.Write(request.Updates),
            read: (ref reader) => new(Updates: reader.ReadMembers())
        ),
        MessageFormat.Request<ExchangeRequest>(
            MessageKind.Exchange,
            answeredBy: MessageKind.ExchangeReply,
            write: (ref writer, request) => writer.Write(request.Members),
            read: (ref reader) => new(Members: reader.ReadMembers())
        ),
        MessageFormat.Reply<ExchangeReply>(
            MessageKind.ExchangeReply,
            write: (ref writer, reply) => writer.Write(reply.Members),
            read: (ref reader) => new(Members: reader.ReadMembers())
        ),
    ];
}
