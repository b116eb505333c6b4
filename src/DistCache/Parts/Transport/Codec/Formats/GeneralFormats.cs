using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The replies that requests of several subjects share.</summary>
internal static class GeneralFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Reply<PeerFault>(
            MessageKind.Fault,
            write: (ref writer, reply) => writer.Write((int)reply.Kind).Reason(reply.Reason),
            read: (ref reader) => new(Kind: reader.ReadEnum(last: FaultKind.NotListening), Reason: reader.ReadReason())
        ),
        MessageFormat.Reply<Ack>(MessageKind.Ack, write: (ref _, _) => { }, read: (ref _) => Ack.Instance),
    ];
}
