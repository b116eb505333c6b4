using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages that grant and suspend owner leases.</summary>
internal static class ArbiterFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<OwnerLeaseRequest>(
            MessageKind.OwnerLease,
            answeredBy: MessageKind.ArbiterReply,
            write: (ref _, _) => { },
            read: (ref _) => OwnerLeaseRequest.Instance
        ),
        MessageFormat.Request<SuspendRequest>(
            MessageKind.Suspend,
            answeredBy: MessageKind.ArbiterReply,
            write: (ref writer, request) => writer.Write(request.Owner).Flag(request.IsRenewal),
            read: (ref reader) => new(Owner: reader.ReadIdentity(), IsRenewal: reader.ReadFlag())
        ),
        MessageFormat.Reply<ArbiterReply>(
            MessageKind.ArbiterReply,
            write: (ref writer, reply) => writer.Write(reply.Milliseconds),
            read: (ref reader) => new(Milliseconds: reader.ReadInt32())
        ),
    ];
}
