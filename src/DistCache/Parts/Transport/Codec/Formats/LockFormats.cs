using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages that wake the waiters of a lock, and that record the holders of renewing locks.</summary>
internal static class LockFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<LockTurnRequest>(
            MessageKind.LockTurn,
            answeredBy: MessageKind.LockTurnReply,
            write: (ref writer, request) => writer.Write(request.Key.Span).Write(request.Before),
            read: (ref reader) => new(Key: reader.ReadKey(), Before: reader.ReadUInt64())
        ),
        MessageFormat.Reply<LockTurnReply>(
            MessageKind.LockTurnReply,
            write: (ref writer, reply) => writer.Write(reply.Ticket),
            read: (ref reader) => new(Ticket: reader.ReadUInt64())
        ),
        MessageFormat.Request<WitnessRequest>(
            MessageKind.Witness,
            answeredBy: MessageKind.WitnessReply,
            write: (ref writer, request) =>
                writer.Write((int)request.Action).Write(request.To).Write(request.Lock).Write(request.Holder).Write(request.Milliseconds),
            read: (ref reader) =>
                new(
                    Action: reader.ReadEnum(last: WitnessAction.Withdraw),
                    To: reader.ReadUInt32(),
                    Lock: reader.ReadUInt64(),
                    Holder: reader.ReadUInt64(),
                    Milliseconds: reader.ReadInt32()
                )
        ),
        MessageFormat.Reply<WitnessReply>(
            MessageKind.WitnessReply,
            write: (ref writer, reply) => writer.Write(reply.IsAccepted).Write(reply.IsInformed).Flag(reply.KnowsClientHolders),
            read: (ref reader) =>
                new(IsAccepted: reader.ReadBoolean(), IsInformed: reader.ReadBoolean()) { KnowsClientHolders = reader.ReadFlag() }
        ),
        MessageFormat.Request<WitnessRecordsRequest>(
            MessageKind.WitnessRecords,
            answeredBy: MessageKind.WitnessRecordsReply,
            write: (ref writer, request) => writer.Write(request.To),
            read: (ref reader) => new(To: reader.ReadUInt32())
        ),
        MessageFormat.Reply<WitnessRecordsReply>(
            MessageKind.WitnessRecordsReply,
            write: (ref writer, reply) => writer.Write(reply.IsInformed).Value(reply.Records).Flag(reply.KnowsClientHolders),
            read: (ref reader) =>
                new(IsInformed: reader.ReadBoolean(), Records: reader.ReadValue()) { KnowsClientHolders = reader.ReadFlag() }
        ),
    ];
}
