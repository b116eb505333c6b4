using Grpc.Core;
using MessagePack;

namespace DistCache.Transport;

/// <summary>Ends a stream: the peer did what the protocol forbids. The status and reason go to the peer, the count to the metrics.</summary>
/// <param name="status">What the peer is told.</param>
/// <param name="cause">The tag of the count: one of a few fixed words.</param>
/// <param name="reason">What was got and what was expected.</param>
internal sealed class ProtocolViolationException(StatusCode status, string cause, string reason) : Exception(reason)
{
    public StatusCode Status { get; } = status;

    public string Cause { get; } = cause;

    public static ProtocolViolationException Malformed(string reason) => new(StatusCode.InvalidArgument, "malformed", reason);

    public static ProtocolViolationException OverLimit(string reason) => new(StatusCode.ResourceExhausted, "limit", reason);

    public static ProtocolViolationException Mismatch(string cause, string reason) => new(StatusCode.FailedPrecondition, cause, reason);

    public static ProtocolViolationException WrongSecret(string reason) => new(StatusCode.Unauthenticated, "secret", reason);

    /// <summary>What the MessagePack package throws at bytes that are none, end too soon, or hold a number that is too large.</summary>
    public static bool IsUnreadable(Exception exception) =>
        exception
            is ProtocolViolationException
                or MessagePackSerializationException
                or EndOfStreamException
                or OverflowException
                or ArgumentOutOfRangeException;

    /// <summary>Null for what ends a stream for other reasons. The gRPC package throws at frames that are none, are cut off or too long.</summary>
    public static ProtocolViolationException? OfStream(Exception exception) =>
        exception switch
        {
            ProtocolViolationException violation => violation,
            RpcException { StatusCode: StatusCode.ResourceExhausted } over => OverLimit(over.Status.Detail),
            RpcException other => Malformed(other.Status.Detail),
            InvalidDataException data => Malformed(data.Message),

            // Of two gigabytes and more the package says it the same way as Kestrel does the end of a connection.
            IOException { Source: "Grpc.AspNetCore.Server" } length => OverLimit(length.Message),
            _ => null,
        };

    /// <summary>The same as one of ours.</summary>
    public static ProtocolViolationException Of(Exception exception) =>
        exception switch
        {
            ProtocolViolationException violation => violation,
            EndOfStreamException => Malformed("The message ends before what it announces."),
            OverflowException => Malformed("A negative integer, where none is negative."),
            _ => Malformed(exception.Message),
        };
}
