using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The messages with which the dashboard asks a member for its status.</summary>
internal static class StatusFormats
{
    public static readonly MessageFormat[] All =
    [
        MessageFormat.Request<StatusRequest>(
            MessageKind.Status,
            answeredBy: MessageKind.StatusReply,
            write: (ref writer, request) => writer.OrNil(request.EventsAfter),
            read: (ref reader) => new(EventsAfter: reader.ReadInt64OrNil())
        ),
        MessageFormat.Reply<StatusReply>(
            MessageKind.StatusReply,
            write: (ref writer, reply) => writer.Value(reply.Json),
            read: (ref reader) => new(Json: reader.ReadValue().ToArray())
        ),
    ];
}
