using System.Buffers;
using System.Threading.Channels;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// The one writer of a stream. Any thread appends messages under a short lock; a single loop, which continues on the thread that wakes it, sends
/// all that has gathered, while the next batch gathers. On the bulk channel a long message goes in chunks, one with each batch and every long message
/// in turn, so that none waits for another to end.
/// </summary>
/// <param name="channel">Its channel.</param>
/// <param name="clock">Sent with every message.</param>
/// <param name="features">What the receiver takes: a node of the first release takes each message by itself.</param>
/// <param name="throttle">Of long messages.</param>
/// <param name="onSent">Something was sent, or the stream is over.</param>
internal sealed class BatchWriter(
    PeerChannel channel,
    HybridClock clock,
    PeerFeatures features,
    BulkThrottle throttle,
    Action? onSent = null
)
{
    private readonly Lock _lock = new();
    private readonly Channel<bool> _work = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { AllowSynchronousContinuations = true }
    );
    private readonly List<LongMessage> _long = [];
    private readonly int _batchBytes = features.HasFlag(PeerFeatures.Batches) ? TransportLimits.BatchBytes : 0;
    private Gathered _gathering = new();
    private Gathered _sending = new();
    private int _isDeferred;
    private long _sentBytes;
    private bool _closed;

    /// <summary>More waits to be sent than a reader of requests should add to.</summary>
    public bool IsFull
    {
        get
        {
            lock (_lock)
            {
                var ofLong = _long.Count == 0 ? 0 : _long.Sum(static message => (long)message.Length - message.Sent);
                return _gathering.Bytes.Length + _sending.Bytes.Length + ofLong > TransportLimits.UnsentReplyBytes;
            }
        }
    }

    /// <summary>What the stream has taken so far. Beyond a window the peer must have read it.</summary>
    public long SentBytes => Volatile.Read(ref _sentBytes);

    /// <summary>
    /// Appends what <see cref="MessageCodec"/> writes, or drops it if the stream is over; the caller wakes the loop when it has no more. A reply is released when
    /// it is not needed any more. False if the message is too long for this channel: it stays with the caller.
    /// </summary>
    public bool Append(uint id, object message)
    {
        lock (_lock)
        {
            var body = channel == PeerChannel.Bulk ? new MessageBuffer(leavesOutValue: true) : _gathering.Bytes;
            var start = body.Length;
            try
            {
                MessageCodec.Write(body, id, clock.Current, message);
                var length = body.Length + body.LeftOut.Length - start;
                if (length > (channel == PeerChannel.Bulk ? TransportLimits.MaximumMessageBytes : TransportLimits.InlineMessageBytes))
                {
                    return false;
                }

                if (!_closed && channel == PeerChannel.Bulk && length > PeerLimits.SentChunkBytes)
                {
                    _long.Add(new LongMessage(id, body, message as PeerReply));
                    return true;
                }

                if (!_closed)
                {
                    _gathering.Add(body, _batchBytes);
                }

                (message as PeerReply)?.Release();
                return true;
            }
            finally
            {
                _gathering.DropUnfinished();
            }
        }
    }

    /// <summary>
    /// Stops sending what goes in chunks under <paramref name="id"/>: from here on its value is not read. If the peer has seen any of it, it is told,
    /// and the loop is still at work.
    /// </summary>
    public void Abandon(uint id)
    {
        lock (_lock)
        {
            if (_long.Find(message => message.Id == id) is { } message)
            {
                _long.Remove(message);
                message.Release();
                if (message.Sent > 0)
                {
                    Append(id, MessageKind.Abandon);
                }
            }
        }
    }

    public void Wake() => _work.Writer.TryWrite(true);

    /// <summary>True if its wake-up was not put off already; see <see cref="CompletionQueue"/>.</summary>
    public bool TryDefer() => Interlocked.Exchange(ref _isDeferred, 1) == 0;

    /// <summary>A full fence before it is woken: a thread that finds the wake-up still put off relies on it.</summary>
    public void WakeDeferred()
    {
        Interlocked.Exchange(ref _isDeferred, 0);
        Wake();
    }

    /// <summary>Takes nothing more; the loop ends when it has sent what is there, without the rest of long messages unless they are to be finished.</summary>
    public void Close(bool finishLong)
    {
        lock (_lock)
        {
            _closed = true;
            if (!finishLong)
            {
                _long.ForEach(static message => message.Release());
                _long.Clear();
            }
        }

        Wake();
        _work.Writer.TryComplete();
        onSent?.Invoke();
    }

    /// <summary>The loop. Ends when closed, or with the exception of the stream.</summary>
    /// <param name="send">Sends one gRPC message; told whether more follow at once, so that it may keep the bytes until then.</param>
    public async Task RunAsync(Func<Batch, bool, Task> send)
    {
        do
        {
            _work.Reader.TryRead(out _);
            while (TryTake(out var isCut))
            {
                for (var (i, start) = (0, 0); i < _sending.Ends.Count; start = _sending.Ends[i++])
                {
                    await send(new Batch(_sending.Bytes.Written[start.._sending.Ends[i]]), i + 1 < _sending.Ends.Count)
                        .ConfigureAwait(false);
                }

                Volatile.Write(ref _sentBytes, _sentBytes + _sending.Bytes.Length);
                _sending.Bytes.Clear();
                _sending.Ends.Clear();
                onSent?.Invoke();
                if (isCut)
                {
                    await throttle.RestAsync().ConfigureAwait(false);
                }
            }
        } while (await _work.Reader.WaitToReadAsync().ConfigureAwait(false));
    }

    /// <summary>Takes all that has gathered, with the next part of the long message whose turn it is.</summary>
    /// <param name="isCut">There is more of that message.</param>
    private bool TryTake(out bool isCut)
    {
        lock (_lock)
        {
            isCut = false;
            if (_long is [var message, ..])
            {
                for (var end = Math.Min(message.Length, message.Sent + throttle.ChunkBytes); message.Sent < end; )
                {
                    ControlCodec.Write(_gathering.Bytes, message.Id, clock.Current, message.Take(end - message.Sent));
                    _gathering.Add(_gathering.Bytes, _batchBytes);
                }

                _long.RemoveAt(0);
                isCut = message.Sent < message.Length;
                if (isCut)
                {
                    _long.Add(message);
                }
                else
                {
                    message.Release();
                }
            }

            (_gathering, _sending) = (_sending, _gathering);
            return _sending.Ends.Count > 0;
        }
    }

    /// <summary>Messages, and where the gRPC messages that they go in end.</summary>
    private sealed class Gathered
    {
        public MessageBuffer Bytes { get; } = new();

        public List<int> Ends { get; } = [];

        /// <summary>A message has been written, here or into a buffer of its own. It goes together with those before it, unless that would be longer than <paramref name="batchBytes"/>.</summary>
        public void Add(MessageBuffer body, int batchBytes)
        {
            if (body != Bytes)
            {
                Bytes.Write(body.Written.Span);
                body.Clear(forGood: true);
            }

            if (Ends.Count > 0 && Bytes.Length - (Ends.Count > 1 ? Ends[^2] : 0) <= batchBytes)
            {
                Ends[^1] = Bytes.Length;
            }
            else
            {
                Ends.Add(Bytes.Length);
            }
        }

        public void DropUnfinished() => Bytes.Length = Ends is [.., var end] ? end : 0;
    }
}
