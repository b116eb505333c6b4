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
        MessageFormat.Request<EchoRequest>(
            MessageKind.Echo,
            answeredBy: MessageKind.EchoReply,
            write: (ref writer, request) => writer.Write(new byte[request.PaddingBytes]),
            read: (ref reader) => new(PaddingBytes: reader.ReadBytes(EchoRequest.MaximumPaddingBytes).Length)
        ),
        MessageFormat.Reply<EchoReply>(
            MessageKind.EchoReply,
            write: (ref writer, reply) =>
                writer
                    .Write(new byte[reply.PaddingBytes])
                    .Write(reply.IsMember)
                    .Write(reply.GoesFirst)
                    .List(reply.Others, (ref writer, address) => writer.Write(address)),
            read: (ref reader) =>
                new(
                    PaddingBytes: reader.ReadBytes(EchoRequest.MaximumPaddingBytes).Length,
                    IsMember: reader.ReadBoolean(),
                    GoesFirst: reader.ReadBoolean(),
                    Others: reader.ReadList(ElementCodec.ReadAddress, EchoReply.MaximumOthers)
                )
        ),
    ];
}
