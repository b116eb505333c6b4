using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages that save a cluster to disk and restart it from there.</summary>
internal static class StartFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<StartStateRequest>(
            MessageKind.StartState,
            answeredBy: MessageKind.StartStateReply,
            write: (ref _, _) => { },
            read: (ref _) => StartStateRequest.Instance
        ),
        MessageFormat.Reply<StartStateReply>(
            MessageKind.StartStateReply,
            write: (ref writer, reply) =>
                writer
                    .Write((int)reply.Phase)
                    .Write(reply.SavedName.ToString())
                    .Write(reply.AgeMilliseconds)
                    .List(reply.SavedMembers, (ref writer, name) => writer.Write(name.ToString())),
            read: (ref reader) =>
                new(
                    Phase: reader.ReadEnum(last: StartPhase.Empty),
                    SavedName: reader.ReadNodeName(),
                    AgeMilliseconds: reader.ReadInt64(),
                    SavedMembers: reader.ReadList(ElementCodec.ReadNodeName, TransportLimits.MemberRecords)
                )
        ),
        MessageFormat.Request<SaveRequest>(
            MessageKind.Save,
            answeredBy: MessageKind.SaveReply,
            write: (ref writer, request) => writer.Write(request.Number),
            read: (ref reader) => new(Number: reader.ReadUInt64())
        ),
        MessageFormat.Reply<SaveReply>(
            MessageKind.SaveReply,
            write: (ref writer, reply) => writer.Write(reply.IsDone).Reason(reply.Problem),
            read: (ref reader) => new(IsDone: reader.ReadBoolean(), Problem: reader.ReadReason())
        ),
    ];
}
