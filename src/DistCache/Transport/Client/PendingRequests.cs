using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>
/// The calls of one channel, from when they are made until they end. They wait in turn for a stream and for room among those in flight, are sent, and wait
/// for their replies. The thread that takes a call out ends it, and its request is not read any more.
/// <para>
/// Deadlines share one timer, set for the earliest. It does not run while nothing waits: each of the channels to a peer that is asked something now
/// and then would wake a thread of the pool for nothing some time after. After a read it runs on: a lone caller would stop and start it each time.
/// </para>
/// </summary>
/// <param name="time">The clock of the deadlines.</param>
/// <param name="completions">Where calls continue.</param>
/// <param name="onTimeout">A request that was sent has run out of time.</param>
/// <param name="sendOnBulk">Takes over a call that is too long for this channel; null if this is the bulk channel.</param>
internal sealed class PendingRequests(TimeProvider time, CompletionQueue completions, Action onTimeout, Action<PeerCall>? sendOnBulk)
{
    /// <summary>The timer rings no more often than this, so a deadline is met up to so much late.</summary>
    private static readonly TimeSpan Resolution = TimeSpan.FromMilliseconds(10);

    private readonly Lock _lock = new();
    private readonly Dictionary<uint, PeerCall> _calls = [];
    private Queue<uint> _unsent = new();
    private BatchWriter? _writer;
    private ITimer? _timer;
    private int _requestsInFlight;
    private long _bytesInFlight;
    private uint _lastId;
    private long _ringsAt = long.MaxValue;

    /// <summary>Takes a call over and sends it, as nearly all are. False if it would have to wait, or is cancelled.</summary>
    public bool TrySend(PeerCall call)
    {
        BatchWriter? writer;
        (call.Carrier, call.Weight) = (this, null);
        lock (_lock)
        {
            writer = _writer;
            if (writer is null || _unsent.Count > 0 || !HasRoomLocked(call) || call.CancellationToken.IsCancellationRequested)
            {
                return false;
            }

            AddLocked(call);
            WriteLocked(writer, call);
        }

        completions.Wake(writer);
        return true;
    }

    /// <summary>Takes a call over, and gives its id. <see cref="Flush"/> follows.</summary>
    public uint Add(PeerCall call)
    {
        (call.Carrier, call.Weight) = (this, null);
        lock (_lock)
        {
            AddLocked(call);
            _unsent.Enqueue(_lastId);
            if (call.CancellationToken.IsCancellationRequested)
            {
                // The token's callback may have come before the call was here.
                completions.Fail(RemoveLocked(call), new OperationCanceledException(call.CancellationToken));
            }

            return _lastId;
        }
    }

    /// <summary>Sends what waits, as far as there is a stream and room.</summary>
    public void Flush()
    {
        BatchWriter? written = null;
        lock (_lock)
        {
            for (; _writer is not null && _unsent.TryPeek(out var id); _unsent.Dequeue())
            {
                if (!_calls.TryGetValue(id, out var call))
                {
                    continue;
                }

                if (!HasRoomLocked(call))
                {
                    break;
                }

                WriteLocked(written = _writer, call);
            }
        }

        if (written is not null)
        {
            completions.Wake(written);
        }
    }

    /// <summary>A stream stands. <see cref="Flush"/> follows.</summary>
    public void Open(BatchWriter writer) => Volatile.Write(ref _writer, writer);

    /// <summary>The stream or the dial is over: takes out all calls but the unsent ones that are to wait for the next dial.</summary>
    public List<PeerCall> Close(Func<uint, bool> stays, out bool isEmpty)
    {
        lock (_lock)
        {
            _writer = null;
            var ended = _calls.Values.Where(call => call.Weight is not null || !stays(call.Id)).ToList().ConvertAll(RemoveLocked);
            _unsent = new(_unsent.Where(_calls.ContainsKey));
            isEmpty = _calls.Count == 0;
            if (isEmpty)
            {
                _timer?.Dispose();
                (_timer, _ringsAt) = (null, long.MaxValue);
            }

            return ended;
        }
    }

    /// <summary>Takes out the call that a reply is for; null if nothing waits for it. <see cref="Flush"/> follows the last of a batch.</summary>
    public PeerCall? Remove(uint id)
    {
        lock (_lock)
        {
            return _calls.TryGetValue(id, out var call) && call.Weight is not null ? RemoveLocked(call) : null;
        }
    }

    public void Cancel(PeerCall call)
    {
        lock (_lock)
        {
            if (_calls.GetValueOrDefault(call.Id) == call)
            {
                completions.Fail(RemoveLocked(call), new OperationCanceledException(call.CancellationToken));
            }
        }

        Flush();
    }

    /// <summary>For a call that was taken out, since its request or its reply is too long for this channel.</summary>
    public void SendOnBulk(PeerCall call)
    {
        if (sendOnBulk is null)
        {
            completions.Fail(
                call,
                new PeerFault(FaultKind.Failed, $"The request is longer than {TransportLimits.MaximumMessageBytes} bytes.")
            );
            return;
        }

        // In as much more time as the longest takes. Not here: if there is no connection, the caller continues at once.
        call.Deadline += Math.Min(
            (long)(PeerLimits.TimeForLargeReply.TotalSeconds * time.TimestampFrequency),
            long.MaxValue - call.Deadline
        );
        call.OnFollows();
        ThreadPool.UnsafeQueueUserWorkItem(sendOnBulk, call, preferLocal: false);
    }

    /// <summary>
    /// About what the request weighs among those in flight: its key and value. Each request that can be large must be here, or the peer
    /// closes the stream when several exceed its limit together.
    /// </summary>
    internal static int WeightOf(PeerRequest request) =>
        request switch
        {
            WriteRequest write => write.Key.Length + write.Value.Length,
            ReplicateRequest replicate => replicate.Entry.Key.Length + replicate.Entry.Value.Length,
            CompareAndSetRequest set => set.Key.Length + set.Value.Length,
            ChangeCopyRequest copy => copy.Entry.Key.Length + copy.Entry.Value.Length,
            PublishRequest publish => publish.ChannelName.Length + publish.Message.Length,
            _ => 0,
        };

    /// <summary>One request that is larger than the limit goes alone.</summary>
    private bool HasRoomLocked(PeerCall call) =>
        _requestsInFlight == 0
        || (
            _requestsInFlight < TransportLimits.RequestsInFlight && _bytesInFlight + WeightOf(call.Request) <= TransportLimits.BytesInFlight
        );

    private void AddLocked(PeerCall call)
    {
        while (!_calls.TryAdd(call.Id = ++_lastId, call)) { }

        if (call.Deadline < _ringsAt)
        {
            RingAtLocked(call.Deadline);
        }
    }

    private void WriteLocked(BatchWriter writer, PeerCall call)
    {
        var weight = WeightOf(call.Request);
        (call.Weight, _requestsInFlight, _bytesInFlight) = (weight, _requestsInFlight + 1, _bytesInFlight + weight);
        try
        {
            if (!writer.Append(call.Id, call.Request))
            {
                SendOnBulk(RemoveLocked(call));
            }
        }
        catch (Exception exception)
        {
            // A defect of the request: its sender hears of it.
            completions.Fail(RemoveLocked(call), exception);
        }
    }

    private PeerCall RemoveLocked(PeerCall call)
    {
        _calls.Remove(call.Id);
        if (call.Weight is { } weight)
        {
            (_requestsInFlight, _bytesInFlight) = (_requestsInFlight - 1, _bytesInFlight - weight);
        }

        if (sendOnBulk is null)
        {
            _writer?.Abandon(call.Id);
        }

        if (_calls.Count == 0 && call.Request is not ReadRequest)
        {
            _ringsAt = long.MaxValue;
            _timer?.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        return call;
    }

    private void OnTimer()
    {
        List<PeerCall> late;
        lock (_lock)
        {
            var now = time.GetTimestamp();
            late = _calls.Values.Where(call => call.Deadline <= now).ToList().ConvertAll(RemoveLocked);
            _ringsAt = long.MaxValue;
            if (_calls.Count > 0)
            {
                RingAtLocked(
                    Math.Max(
                        _calls.Values.Min(static call => call.Deadline),
                        now + (long)(Resolution.TotalSeconds * time.TimestampFrequency)
                    )
                );
            }
        }

        if (late.Exists(static call => call.Weight is not null))
        {
            onTimeout();
        }

        late.ForEach(call =>
            completions.Fail(call, sendOnBulk is null && call.Weight is not null ? PeerFault.LargeTimedOut : PeerFault.TimedOut)
        );
        Flush();
    }

    private void RingAtLocked(long timestamp)
    {
        if (_timer is null)
        {
            using var detached = ExecutionContext.SuppressFlow();
            _timer = time.CreateTimer(_ => OnTimer(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        _ringsAt = timestamp;
        var milliseconds = Math.Ceiling((timestamp - time.GetTimestamp()) * 1_000.0 / time.TimestampFrequency);
        _timer.Change(TimeSpan.FromMilliseconds(Math.Clamp(milliseconds, 0, int.MaxValue)), Timeout.InfiniteTimeSpan);
    }
}
