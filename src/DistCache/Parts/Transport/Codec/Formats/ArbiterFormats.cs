using DistCache.Protocol;
using MessagePack;

namespace DistCache.Transport;

/// <summary>The messages that grant, suspend and revoke the leases of nodes.</summary>
internal static class ArbiterFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<OwnerLeaseRequest>(
            MessageKind.OwnerLease,
            answeredBy: MessageKind.ArbiterReply,
            write: (ref writer, request) =>
            {
                if (request.SlotMapHash is { } hash)
                {
                    writer.Write(hash);
                }
            },
            read: (ref reader) =>
                reader.HasOptional(MessagePackType.Integer) ? new() { SlotMapHash = reader.ReadUInt64() } : OwnerLeaseRequest.Instance
        ),
        MessageFormat.Request<SuspendRequest>(
            MessageKind.Suspend,
            answeredBy: MessageKind.ArbiterReply,
            write: (ref writer, request) => writer.Write(request.Owner).Flag(request.IsRenewal),
            read: (ref reader) => new(Owner: reader.ReadIdentity(), IsRenewal: reader.ReadFlag())
        ),
        MessageFormat.Request<MissedWritesRequest>(
            MessageKind.MissedWrites,
            answeredBy: MessageKind.Ack,
            write: (ref writer, request) => writer.Write(request.Owner),
            read: (ref reader) => new(Owner: reader.ReadIdentity())
        ),
        MessageFormat.Reply<ArbiterReply>(
            MessageKind.ArbiterReply,
            write: (ref writer, reply) =>
            {
                writer.Write(reply.Milliseconds);
                if (reply.Stamp != 0)
                {
                    writer.Write(reply.Stamp);
                }
            },
            read: (ref reader) =>
                new(Milliseconds: reader.ReadInt32()) { Stamp = reader.HasOptional(MessagePackType.Integer) ? reader.ReadUInt64() : 0 }
        ),
        MessageFormat.Request<RevokeRequest>(
            MessageKind.Revoke,
            answeredBy: MessageKind.RevokeReply,
            write: (ref writer, request) =>
                writer.Write(request.Holder.ToString()).Write(request.Addressee.ToString()).Flag(request.MayRelay),
            read: (ref reader) => new(Holder: reader.ReadNodeName(), Addressee: reader.ReadNodeName()) { MayRelay = reader.ReadFlag() }
        ),
        MessageFormat.Reply<RevokeReply>(
            MessageKind.RevokeReply,
            write: (ref writer, reply) => writer.Write(reply.Milliseconds),
            read: (ref reader) => new(Milliseconds: reader.ReadInt32())
        ),
    ];
}
