using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages that clear all keys with a prefix.</summary>
internal static class ClearFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<ClearRequest>(
            MessageKind.Clear,
            answeredBy: MessageKind.ClearReply,
            write: (ref writer, request) => writer.Write(request.Clears),
            read: (ref reader) => new(Clears: reader.ReadClears())
        ),
        MessageFormat.Reply<ClearReply>(MessageKind.ClearReply, write: (ref _, _) => { }, read: (ref _) => ClearReply.Instance),
        MessageFormat.Request<ClearedRequest>(
            MessageKind.Cleared,
            answeredBy: MessageKind.ClearedReply,
            write: (ref writer, request) => writer.Write(request.After),
            read: (ref reader) => new(After: reader.ReadInt64())
        ),
        MessageFormat.Reply<ClearedReply>(
            MessageKind.ClearedReply,
            write: (ref writer, reply) => writer.Write(reply.Clears).Write(reply.Last),
            read: (ref reader) => new(Clears: reader.ReadClears(), Last: reader.ReadInt64())
        ),
    ];
}
