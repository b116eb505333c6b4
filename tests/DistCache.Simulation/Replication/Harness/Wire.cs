using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Transport;

namespace DistCache.Simulation.Replication;

/// <summary>Encodes and decodes messages with the production codec, so that a receiver gets only what the wire format carries.</summary>
internal static class Wire
{
    [ThreadStatic]
    private static MessageBuffer? _buffer;

    public static StampedRequest Carry(PeerRequest request, HybridClock sender)
    {
        if (SkipsCodec(request))
        {
            return new StampedRequest(request, sender.Current, sender, Bytes: 0);
        }

        var (head, message, bytes) = RoundTrip(request, sender);
        return new StampedRequest((PeerRequest)message, head.Clock, sender, bytes) { Original = request };
    }

    /// <summary>Releases the reply's memory after the encoding, as the transport does.</summary>
    public static StampedReply Carry(PeerReply reply, PeerRequest request, HybridClock sender)
    {
        if (SkipsCodec(request))
        {
            return new StampedReply(reply, sender.Current, Bytes: 0);
        }

        var (head, message, bytes) = RoundTrip(reply, sender);
        reply.Release();
        return head.Kind == MessageKind.Fault || head.Kind == MessageCodec.ReplyTo(request)
            ? new StampedReply((PeerReply)message, head.Clock, bytes)
            : throw new InvalidOperationException($"A message of the kind {head.Kind} does not answer a {request.GetType().Name}.");
    }

    /// <summary>Scenarios run for idle hours, so only the swarms pay for encoding the messages of an idle cluster.</summary>
    private static bool SkipsCodec(PeerRequest request) =>
        SwarmRun.Current is null && request is ProbeRequest or GossipRequest or DigestRequest or RosterRequest or SlotInventoryRequest;

    private static (MessageHead Head, object Message, int Bytes) RoundTrip(object message, HybridClock sender)
    {
        var buffer = _buffer ??= new MessageBuffer();
        buffer.Clear();
        MessageCodec.Write(buffer, id: 1, sender.Current, message);

        // The decoded message refers to these bytes, and may arrive late or twice.
        var reader = new BodyReader(buffer.Written.ToArray());
        var head = reader.ReadHead();
        return (head, MessageCodec.Read(head, ref reader)!, buffer.Length);
    }
}
