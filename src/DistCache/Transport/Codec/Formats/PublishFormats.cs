using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages of pub/sub and of watched keys.</summary>
internal static class PublishFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<PublishRequest>(
            MessageKind.Publish,
            answeredBy: MessageKind.Ack,
            write: (ref writer, request) =>
                writer.Write(request.Sender).Write(request.Number).Write(request.ChannelName.Span).Value(request.Message),
            read: (ref reader) =>
                new(Sender: reader.ReadIdentity(), Number: reader.ReadInt64(), ChannelName: reader.ReadKey(), Message: reader.ReadValue())
        ),
        MessageFormat.Request<KeysChangedRequest>(
            MessageKind.KeysChanged,
            answeredBy: MessageKind.Ack,
            write: (ref writer, request) =>
                writer
                    .Write(request.Sender)
                    .Write(request.Number)
                    .List(request.Keys, (ref writer, key) => writer.Write(key.Span))
                    .List(request.Prefixes, (ref writer, prefix) => writer.Write(prefix.Span)),
            read: (ref reader) =>
                new(
                    Sender: reader.ReadIdentity(),
                    Number: reader.ReadInt64(),
                    Keys: reader.ReadList(ElementCodec.ReadKey),
                    Prefixes: reader.ReadList(ElementCodec.ReadKey)
                )
        ),
        MessageFormat.Request<LastNumbersRequest>(
            MessageKind.LastNumbers,
            answeredBy: MessageKind.LastNumbersReply,
            write: (ref writer, request) => writer.Write(request.Sender).Write(request.Watches),
            read: (ref reader) => new(Sender: reader.ReadIdentity(), Watches: reader.ReadBoolean())
        ),
        MessageFormat.Reply<LastNumbersReply>(
            MessageKind.LastNumbersReply,
            write: (ref writer, reply) => writer.Write(reply.Sender).Write(reply.Published).Write(reply.Changed),
            read: (ref reader) => new(Sender: reader.ReadIdentity(), Published: reader.ReadInt64(), Changed: reader.ReadInt64())
        ),
    ];
}
