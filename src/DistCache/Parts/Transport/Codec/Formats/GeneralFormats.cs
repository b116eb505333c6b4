using DistCache.Protocol;
using MessagePack;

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
        MessageFormat.Reply<Ack>(
            MessageKind.Ack,
            write: (ref writer, ack) =>
            {
                if (ack.Suspicion is { } suspicion)
                {
                    writer.Write(true).Write(suspicion);
                }
            },
            read: (ref reader) =>
                reader.ReadFlag() && reader.HasOptional(MessagePackType.Integer) ? new() { Suspicion = reader.ReadUInt32() } : Ack.Instance
        ),
    ];
}
