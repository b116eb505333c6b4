using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>Handles one message: what it leaves unread is skipped.</summary>
/// <param name="head">Its beginning.</param>
/// <param name="reader">Stands before its fields.</param>
/// <param name="memory">What it refers to. A handler that needs it after the call retains it.</param>
internal delegate void MessageHandler(MessageHead head, ref BodyReader reader, Batch memory);

/// <summary>
/// The receiving end of a stream, the same at dialler and listener: takes batches apart, merges the sender's clock, and puts together what came in
/// chunks. Used by one reader at a time.
/// </summary>
internal sealed class MessageReceiver(TransportContext context, Hello peer, MessageHandler handle)
{
    private readonly ChunkAssembler _chunks = new();
    private Batch _batch = new(default(ReadOnlyMemory<byte>));
    private ReadOnlyMemory<byte> _rest;

    public void Begin(Batch batch)
    {
        (_batch, _rest) = (batch, batch.Bytes);
        if (peer.Channel == PeerChannel.Data)
        {
            context.Throttle.NoteSmall(context.Time.GetTimestamp());
        }

        if (_rest.Length > TransportLimits.MessageBytes(peer.Channel))
        {
            throw ProtocolViolationException.OverLimit(
                $"A message of {_rest.Length} bytes, where at most {TransportLimits.MessageBytes(peer.Channel)} are allowed."
            );
        }
    }

    /// <summary>Handles the next message; false if it was the last of its batch.</summary>
    /// <exception cref="ProtocolViolationException">It is none.</exception>
    public bool HandleNext()
    {
        try
        {
            _rest = _rest[Handle(_rest, _batch).Consumed..];
        }
        catch (Exception exception) when (ProtocolViolationException.IsUnreadable(exception))
        {
            throw ProtocolViolationException.Of(exception);
        }

        if (!_rest.IsEmpty)
        {
            return peer.Features.HasFlag(PeerFeatures.Batches)
                ? true
                : throw ProtocolViolationException.Malformed(
                    $"{_rest.Length} bytes after the end of the message, from a peer that announced no batches."
                );
        }

        _batch.Dispose();
        return false;
    }

    /// <summary>Gives the reader, which stands behind the message.</summary>
    private BodyReader Handle(ReadOnlyMemory<byte> bytes, Batch memory)
    {
        var reader = new BodyReader(bytes);
        var head = reader.ReadHead();
        context.MergeClock(head.Clock);
        switch (head.Kind)
        {
            case MessageKind.Chunk when memory == _batch:
                if (_chunks.Add(head.Id, ControlCodec.ReadChunk(ref reader)) is { } whole)
                {
                    Handle(whole.Bytes, whole).End();
                    whole.Dispose();
                }

                break;
            case MessageKind.Abandon:
                _chunks.Abandon(head.Id);
                break;
            default:
                handle(head, ref reader, memory);
                break;
        }

        reader.SkipRest();
        return reader;
    }
}
