using System.Text;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Routing;
using Microsoft.Extensions.Logging;

namespace DistCache.Messaging;

/// <summary>
/// Pub/sub between the members, and reports of changed keys. A message goes to each live member in one hop, at most once. A subscriber is
/// notified of every loss, so that it can drop what it has cached: see <see cref="LossDetector"/>.
/// </summary>
internal sealed class MessageBus
{
    /// <summary>The longest name of a channel, and the longest prefix, in bytes of UTF-8.</summary>
    public const int MaximumNameBytes = EntryKey.MaximumBytes;

    public const int MaximumMessageBytes = PeerLimits.MaximumValueBytes;

    private static readonly UTF8Encoding StrictUtf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    private readonly SubscriptionTable<ReadOnlyMemory<byte>> _channels = new();
    private readonly SubscriptionTable<string> _watches = new();
    private readonly RoutingManager _routingManager;
    private readonly PeerClient _peerClient;
    private readonly LossDetector _losses;
    private readonly CallbackQueue _callbacks;
    private readonly WrittenKeyFeed _feed;
    private readonly TimeProvider _time;
    private readonly TimeSpan _timeout;
    private readonly ILogger _logger;
    private long _published;
    private bool _isStopped;

    public MessageBus(
        RoutingManager routingManager,
        PeerClient peerClient,
        WriteCoordinator writes,
        PrefixCleaner cleaner,
        TimeProvider time,
        TimeSpan timeout,
        ILogger logger
    )
    {
        (_routingManager, _peerClient, _time, _timeout, _logger) = (routingManager, peerClient, time, timeout, logger);
        _callbacks = new CallbackQueue(time);
        _feed = new WrittenKeyFeed(_routingManager, _peerClient, time);
        _losses = new LossDetector(
            _routingManager,
            _peerClient,
            () => !_watches.IsEmpty,
            () => ReportLoss(_channels),
            () => ReportLoss(_watches),
            time,
            logger
        );
        writes.Written += ReportWrite;
        cleaner.Cleared += ReportClear;
    }

    /// <summary>Checks the arguments of <see cref="PublishAsync"/>.</summary>
    /// <exception cref="ArgumentException">The name or the message is too long.</exception>
    public static void Check(string channel, ReadOnlyMemory<byte> message)
    {
        Encode(channel, nameof(channel));
        if (message.Length > MaximumMessageBytes)
        {
            throw new ArgumentException(
                $"The message has {message.Length} bytes; at most {MaximumMessageBytes} are allowed.",
                nameof(message)
            );
        }
    }

    /// <summary>
    /// Sends a message to all live members, this node included, and waits for those that are likely to answer. False if this node has
    /// stopped.
    /// </summary>
    public async ValueTask<bool> PublishAsync(string channel, ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (Volatile.Read(ref _isStopped))
        {
            return false;
        }

        // The caller may use its buffer again while subscribers here or a slow member still read it.
        ReadOnlyMemory<byte> copy = message.ToArray();
        var routing = _routingManager.Current;
        var request = new PublishRequest(
            routing.View.Self.Record.Identity,
            Interlocked.Increment(ref _published),
            Encode(channel, nameof(channel)),
            copy
        );
        Deliver(channel, copy);
        List<Task> awaited = [];
        foreach (var member in routing.LiveMembers)
        {
            if (!routing.IsSelf(member))
            {
                var isUsable = _peerClient.IsUsable(member);
                var sending = _peerClient.SendAsync(member, request, routing, _timeout, CancellationToken.None).AsTask();
                if (isUsable)
                {
                    awaited.Add(sending);
                }
            }
        }

        await Task.WhenAll(awaited).WaitAsync(cancellationToken).ConfigureAwait(false);
        return true;
    }

    public IDisposable Subscribe(string channel, Action<ReadOnlyMemory<byte>> received, Action missed)
    {
        Encode(channel, nameof(channel));
        return Add(_channels, channel, new Subscription<ReadOnlyMemory<byte>>(received, missed, _callbacks, _logger), isFirstWatch: false);
    }

    /// <summary>Reports each key with this prefix that a caller on any node has changed.</summary>
    public IDisposable Watch(string prefix, Action<string> changed, Action missed)
    {
        Encode(prefix, nameof(prefix));
        return Add(_watches, prefix, new Subscription<string>(changed, missed, _callbacks, _logger), isFirstWatch: _watches.IsEmpty);
    }

    public Ack Handle(PublishRequest publish)
    {
        if (!_channels.IsEmpty && _losses.TakeMessage(publish.Sender, publish.Number))
        {
            // The request's memory is valid until the reply.
            Deliver(Encoding.UTF8.GetString(publish.ChannelName.Span), publish.Message, isBorrowed: true);
        }

        return Ack.Instance;
    }

    public Ack Handle(KeysChangedRequest changed)
    {
        if (!_watches.IsEmpty && _losses.TakeWrittenKeys(changed.Sender, changed.Number))
        {
            foreach (var key in changed.Keys)
            {
                DeliverWrittenKey(key.Span);
            }

            foreach (var prefix in changed.Prefixes)
            {
                DeliverClear(prefix.Span);
            }
        }

        return Ack.Instance;
    }

    public LastNumbersReply Handle(LastNumbersRequest last) =>
        new(
            _routingManager.Current.View.Self.Record.Identity,
            Volatile.Read(ref _published),
            _feed.LastNumberFor(last.Sender, last.Watches)
        );

    /// <summary>Called when the node stops. Subscribers receive nothing from now on, so they get a last notification of a loss.</summary>
    public void Stop()
    {
        if (Interlocked.Exchange(ref _isStopped, true))
        {
            return;
        }

        _losses.Close();
        ReportLoss(_channels);
        ReportLoss(_watches);
    }

    private static byte[] Encode(string name, string parameter)
    {
        ArgumentNullException.ThrowIfNull(name, parameter);
        var length = Encoding.UTF8.GetByteCount(name);
        if (length > MaximumNameBytes)
        {
            throw new ArgumentException($"It has {length} bytes of UTF-8; at most {MaximumNameBytes} are allowed.", parameter);
        }

        try
        {
            return StrictUtf8.GetBytes(name);
        }
        catch (EncoderFallbackException exception)
        {
            throw new ArgumentException("It is not well-formed UTF-16: it contains a surrogate without its partner.", parameter, exception);
        }
    }

    private static void ReportLoss<T>(SubscriptionTable<T> table) =>
        Array.ForEach(table.FindOverlapping(""), static subscription => subscription.AddLoss());

    private Ended Add<T>(SubscriptionTable<T> table, string name, Subscription<T> subscription, bool isFirstWatch)
    {
        table.Add(name, subscription);
        _losses.Enter(isFirstWatch);
        if (Volatile.Read(ref _isStopped))
        {
            subscription.AddLoss();
        }

        return new Ended(() =>
        {
            subscription.End();
            table.Remove(name, subscription);
            _losses.Leave();
        });
    }

    private void Deliver(string channel, ReadOnlyMemory<byte> message, bool isBorrowed = false)
    {
        var subscriptions = _channels.Find(channel);
        var kept = isBorrowed && subscriptions.Length > 0 ? message.ToArray() : message;
        Array.ForEach(subscriptions, subscription => subscription.Add(kept, kept.Length));
    }

    private void DeliverWrittenKey(ReadOnlySpan<byte> key)
    {
        var text = Encoding.UTF8.GetString(key);
        foreach (var subscription in _watches.FindPrefixesOf(text))
        {
            subscription.Add(text, 2 * text.Length);
        }
    }

    /// <summary>No node has a list of the cleared keys, so each subscriber whose prefix overlaps is notified of a loss.</summary>
    private void DeliverClear(ReadOnlySpan<byte> prefix) =>
        Array.ForEach(_watches.FindOverlapping(Encoding.UTF8.GetString(prefix)), static subscription => subscription.AddLoss());

    /// <summary>
    /// Reports a key that a caller on this node has written. If the write may still take effect, reports the key again after
    /// <c>Timeouts.Operation</c>.
    /// </summary>
    private void ReportWrite(ReadOnlySpan<byte> key, bool hasEnded)
    {
        if (EntryKey.IsReserved(key))
        {
            return;
        }

        if (!_watches.IsEmpty)
        {
            DeliverWrittenKey(key);
        }

        _feed.Add(key, isPrefix: false);
        if (!hasEnded && (_feed.IsWatched || !_watches.IsEmpty))
        {
            _ = ReportLaterAsync(key.ToArray());
        }
    }

    private async Task ReportLaterAsync(byte[] key)
    {
        await Task.Delay(_timeout, _time).ConfigureAwait(false);
        ReportWrite(key, hasEnded: true);

        // An owner that was paused stores the write when it continues, and may have been skipped by reads until then.
        await Task.Delay(new Timeouts(_timeout).LongestInFlight, _time).ConfigureAwait(false);
        ReportWrite(key, hasEnded: true);
    }

    private void ReportClear(ReadOnlySpan<byte> prefix)
    {
        DeliverClear(prefix);
        _feed.Add(prefix, isPrefix: true);
    }

    /// <summary>Ends a subscription, once.</summary>
    private sealed class Ended(Action end) : IDisposable
    {
        private Action? _end = end;

        public void Dispose() => Interlocked.Exchange(ref _end, null)?.Invoke();
    }
}
