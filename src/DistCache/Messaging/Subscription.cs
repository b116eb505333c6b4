using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Messaging;

/// <summary>
/// Calls one subscriber, on the thread pool and one call at a time, so that a slow subscriber delays only itself. Undelivered items wait in
/// a bounded queue. If the queue overflows, all its items are dropped, and the subscriber is notified of a loss.
/// </summary>
/// <typeparam name="T">What the subscriber receives.</typeparam>
internal sealed class Subscription<T>(Action<T> received, Action missed, CallbackQueue callbacks, ILogger logger)
{
    /// <summary>The longest message fits.</summary>
    public const int MaximumWaitingBytes = PeerLimits.MaximumValueBytes;

    /// <summary>The overhead of a queued item, in bytes.</summary>
    private const int ItemBytes = 64;

    private readonly Lock _lock = new();
    private readonly Queue<Item> _waiting = new();
    private long _waitingBytes;
    private bool _endsWithLoss;
    private bool _isRunning;
    private bool _hasThrown;
    private volatile bool _isEnded;

    public void Add(T item, int bytes) => Add(new Item(true, item, bytes + ItemBytes));

    /// <summary>Notifies the subscriber that items may be missing. Consecutive losses are merged into one notification.</summary>
    public void AddLoss() => Add(default);

    /// <summary>No further call begins.</summary>
    public void End() => _isEnded = true;

    private void Add(Item item)
    {
        lock (_lock)
        {
            if (item.IsThere && _waitingBytes > 0 && _waitingBytes + item.Bytes > MaximumWaitingBytes)
            {
                // Replace all queued items, and this item, with one notification of a loss.
                _waiting.Clear();
                (_waitingBytes, _endsWithLoss, item) = (0, false, default);
            }

            if (item.IsThere || !_endsWithLoss)
            {
                _waiting.Enqueue(item);
                (_waitingBytes, _endsWithLoss) = (_waitingBytes + item.Bytes, !item.IsThere);
            }

            if (_isRunning)
            {
                return;
            }

            _isRunning = true;
        }

        callbacks.Add(CallWhileWaiting);
    }

    private void CallWhileWaiting()
    {
        while (TryTake(out var item))
        {
            try
            {
                if (item.IsThere)
                {
                    received(item.Value!);
                }
                else
                {
                    missed();
                }
            }
            catch (Exception exception)
            {
                if (!_hasThrown)
                {
                    _hasThrown = true;
                    Log.SubscriberFailed(logger, exception);
                }
            }
        }
    }

    private bool TryTake(out Item item)
    {
        lock (_lock)
        {
            if (_isEnded)
            {
                _waiting.Clear();
                _waitingBytes = 0;
            }

            var isThere = _waiting.TryDequeue(out item);
            _waitingBytes -= item.Bytes;
            _endsWithLoss &= _waiting.Count > 0;
            return _isRunning = isThere;
        }
    }

    /// <summary>What was received; the default stands for a loss.</summary>
    private readonly record struct Item(bool IsThere, T? Value, int Bytes);
}
