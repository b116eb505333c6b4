using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Transport;

/// <summary>
/// One channel to one address, connected or not: dials at the first use, shares a dial among all that wait for it, and remembers a failure
/// for a while that doubles up to a second, so that a dead peer costs next to nothing. Only a request for news dials meanwhile
/// (<see cref="PeerRequest.SkipsBackOff"/>).
/// </summary>
internal sealed class PeerConnection(
    TransportContext context,
    PeerAddress address,
    PeerChannel channel,
    PeerConnection[] channels,
    Action<PeerAddress> broken
)
{
    public static readonly PeerFault Closing = new(FaultKind.Unreachable, "This node is closing.");

    private static readonly TimeSpan SmallestBackOff = TimeSpan.FromMilliseconds(50);

    private static readonly TimeSpan LargestBackOff = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();

    /// <summary>Requests for news that came during the dial, which may have been refused before them and not know it yet: they get one more.</summary>
    private readonly HashSet<uint> _latecomers = [];
    private volatile ClientStream? _stream;
    private PeerFault? _fault;
    private long _retryAt;
    private int _failures;
    private FaultKind? _logged;
    private bool _wasWoken;
    private bool _wakeAgain;

    /// <summary>What the peer said in the last handshake, also of one that is over; null before the first.</summary>
    public Hello? Peer { get; private set; }

    /// <summary>There is neither a stream nor a dial.</summary>
    public bool IsIdle { get; private set; } = true;

    /// <summary>Made by the first call, under the lock.</summary>
    private PendingRequests Pending =>
        field ??= new(
            context.Time,
            context.Completions,
            () => _stream?.Stall?.RanOutOfTime(),
            channel == PeerChannel.Bulk ? null : channels[(int)PeerChannel.Bulk].Send
        );

    /// <summary>Takes a call over, to be ended by its deadline; or ends it at once.</summary>
    public void Send(PeerCall call)
    {
        if (_stream is not null && Pending.TrySend(call))
        {
            return;
        }

        if (Add(call) is { } fault)
        {
            call.SetResult(fault);
            call.Complete();
            return;
        }

        Pending.Flush();
    }

    /// <summary>Null if the call was added; else what it ends with.</summary>
    private object? Add(PeerCall call)
    {
        var skipsBackOff = call.Request.SkipsBackOff;
        lock (_lock)
        {
            object? end =
                call.CancellationToken.IsCancellationRequested ? new OperationCanceledException(call.CancellationToken)
                : context.Closing.IsCancellationRequested ? Closing
                : IsIdle && !skipsBackOff && context.Time.GetTimestamp() < _retryAt ? _fault
                : null;
            if (end is not null)
            {
                return end;
            }

            var id = Pending.Add(call);
            if (IsIdle)
            {
                DialLocked(isWoken: false);
            }
            else if (skipsBackOff && _stream is null)
            {
                _latecomers.Add(id);
            }

            return null;
        }
    }

    /// <summary>
    /// Another connection to this peer was just established. If this one hangs since the link was cut, it need not wait for TCP's next repetition. If
    /// the last dial failed, the next one starts at once; so it does if the one under way fails, which may have been refused before the peer's port was
    /// open, and not know it yet. But only once for each dial of our own: connections that break as soon as they stand would wake each other without end.
    /// </summary>
    private void Wake()
    {
        if (_stream is { Stall.IsDoubtful: true } silent)
        {
            silent.GiveUp();
        }

        lock (_lock)
        {
            if (IsIdle && _fault is not null && !_wasWoken)
            {
                DialLocked(isWoken: true);
            }

            _wakeAgain = !_wasWoken;
        }
    }

    private void DialLocked(bool isWoken)
    {
        (IsIdle, _fault, _wasWoken, _wakeAgain) = (false, null, isWoken, false);
        _latecomers.Clear();
        ThreadPool.UnsafeQueueUserWorkItem(static connection => _ = connection.RunAsync(), this, preferLocal: false);
    }

    /// <summary>One connection, from its dial to its end.</summary>
    private async Task RunAsync()
    {
        using var connector = new PeerConnector(context, address, channel);
        var (peer, fault) = await connector.DialAsync().ConfigureAwait(false);
        if (peer is null)
        {
            End(fault!, stood: null);
            return;
        }

        var since = context.Time.GetTimestamp();
        var stream = new ClientStream(context, address, peer, connector, Pending);
        var running = stream.RunAsync();
        lock (_lock)
        {
            (_stream, Peer) = (stream, peer);
            _latecomers.Clear();
            Pending.Open(stream.Writer);
        }

        try
        {
            Array.ForEach(channels, static connection => connection.Wake());
            if (_logged is not null)
            {
                _logged = null;
                Log.Connected(context.Logger, address, channel, peer.Identity);
            }
        }
        finally
        {
            // Whatever a logger throws.
            Pending.Flush();
            End(await running.ConfigureAwait(false), context.Time.GetElapsedTime(since));
        }
    }

    /// <param name="fault">What all that wait get.</param>
    /// <param name="stood">How long there was a stream; null if the dial failed.</param>
    private void End(PeerFault fault, TimeSpan? stood)
    {
        List<PeerCall> calls;
        var unsent = fault with { IsUnsent = true };
        lock (_lock)
        {
            if (stood is null && _wakeAgain)
            {
                DialLocked(isWoken: true);
                return;
            }

            // One that stood for a while is dialled again at once; one that breaks right away counts as a failed dial.
            var wasSound = stood >= LargestBackOff;
            (_stream, IsIdle, _failures) = (null, true, wasSound ? 0 : _failures);
            calls = Pending.Close(id => wasSound || _latecomers.Contains(id), out var isEmpty);
            if (!isEmpty)
            {
                DialLocked(isWoken: false);
            }
            else if (!wasSound)
            {
                BackOffLocked(unsent);
            }
        }

        try
        {
            Report(fault, hasStood: stood is not null);
        }
        finally
        {
            calls.ForEach(call => context.Completions.Fail(call, call.Weight is null ? unsent : fault));
        }
    }

    private void Report(PeerFault fault, bool hasStood)
    {
        if (context.Closing.IsCancellationRequested)
        {
            return;
        }

        if (hasStood)
        {
            Log.ChannelBroken(context.Logger, address, channel, fault.Reason);
        }
        else if (_logged != fault.Kind)
        {
            // A line when an address begins to fail, or fails otherwise. Of one that has never answered, such as a free port in a range of seeds, the membership tells what matters.
            _logged = fault.Kind;
            Log.ConnectFailed(context.Logger, Peer is null ? LogLevel.Debug : LogLevel.Information, address, channel, fault.Reason);
        }

        // Not after a dial's silence: a probe for that would dial again, and the next 5 s would begin at once.
        if (fault.Kind != FaultKind.TimedOut)
        {
            broken(address);
        }
    }

    private void BackOffLocked(PeerFault fault)
    {
        var longest = SmallestBackOff * (1 << Math.Min(_failures++, 5));
        var backOff = (longest < LargestBackOff ? longest : LargestBackOff) * (0.5 + (Random.Shared.NextDouble() / 2));
        _fault = fault;
        _retryAt = context.Time.GetTimestamp() + (long)(backOff.TotalSeconds * context.Time.TimestampFrequency);
    }
}
