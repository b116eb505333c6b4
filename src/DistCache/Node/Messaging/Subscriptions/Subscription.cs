using System.Runtime.CompilerServices;
using DistCache.Diagnostics;
using DistCache.Guarding;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Messaging;

/// <summary>
/// Calls one subscriber, on the thread pool and one call at a time, so that a slow subscriber delays only itself. Undelivered items wait in
/// a bounded queue. If the queue overflows, all its items are dropped, and the subscriber is notified of a loss.
/// </summary>
/// <typeparam name="T">What the subscriber receives.</typeparam>
/// <param name="received">Gets each item, and a token that is cancelled when the subscription ends.</param>
/// <param name="missed">Notifies the subscriber of a loss.</param>
/// <param name="callbacks">Starts the calls.</param>
/// <param name="logger">The logger.</param>
internal sealed class Subscription<T>(
    Func<T, CancellationToken, ValueTask> received,
    Func<CancellationToken, ValueTask> missed,
    CallbackQueue callbacks,
    ILogger logger
)
{
    /// <summary>The longest message fits.</summary>
    public const int MaximumWaitingBytes = PeerLimits.MaximumValueBytes;

    /// <summary>The overhead of a queued item, in bytes.</summary>
    private const int ItemBytes = 128;

    private readonly Lock _lock = new();
    private readonly Queue<Item> _waiting = new();
    private readonly CancellationTokenSource _ended = new();
    private long _waitingBytes;
    private bool _endsWithLoss;
    private bool _isRunning;
    private bool _hasThrown;
    private bool _hasOverflowed;
    private bool _isEnded;

    /// <summary>For a synchronous subscriber.</summary>
    public Subscription(Action<T> received, Action missed, CallbackQueue callbacks, ILogger logger)
        : this(
            (item, _) =>
            {
                received(item);
                return default;
            },
            _ =>
            {
                missed();
                return default;
            },
            callbacks,
            logger
        ) { }

    /// <summary>Gets each item that the subscriber will never receive. Only a subscription with this callback takes requests.</summary>
    public Action<T>? Dropped { get; init; }

    public void Add(T item, int bytes) => Add(new Item(true, item, bytes + ItemBytes));

    /// <summary>Notifies the subscriber that items may be missing. Consecutive losses are merged into one notification.</summary>
    public void AddLoss() => Add(default);

    /// <summary>No further call begins, and the token of a running call is cancelled.</summary>
    public void End(TimeProvider time)
    {
        Item[] dropped;
        lock (_lock)
        {
            _isEnded = true;
            dropped = TakeAllLocked();
        }

        Drop(dropped);
        time.CancelAsync(_ended).Forget();
    }

    private void Add(Item item)
    {
        Item[] dropped = [];
        var (starts, warns) = (false, false);
        lock (_lock)
        {
            if (_isEnded)
            {
                dropped = [item];
            }
            else
            {
                if (item.IsThere && _waitingBytes > 0 && _waitingBytes + item.Bytes > MaximumWaitingBytes)
                {
                    // Replace all queued items, and this item, with one notification of a loss.
                    dropped = [.. TakeAllLocked(), item];
                    item = default;
                    warns = !_hasOverflowed;
                    _hasOverflowed = true;
                }

                if (item.IsThere || !_endsWithLoss)
                {
                    _waiting.Enqueue(item);
                    _waitingBytes += item.Bytes;
                    _endsWithLoss = !item.IsThere;
                }

                starts = !_isRunning;
                _isRunning = true;
            }
        }

        Drop(dropped);
        if (warns)
        {
            Log.SubscriberOverflowed(logger, MaximumWaitingBytes >> 20);
        }

        if (starts)
        {
            StartCalls();
        }
    }

    private void StartCalls()
    {
        try
        {
            callbacks.Add(() => _ = CallWhileWaitingAsync());
        }
        catch (OutOfMemoryException)
        {
            // Let the next item start the calls.
            lock (_lock)
            {
                _isRunning = false;
            }

            throw;
        }
    }

    private Item[] TakeAllLocked()
    {
        Item[] all = Dropped is null ? [] : [.. _waiting];
        _waiting.Clear();
        (_waitingBytes, _endsWithLoss) = (0, false);
        return all;
    }

    private void Drop(Item[] items)
    {
        foreach (var item in items)
        {
            if (item.IsThere)
            {
                Dropped?.Invoke(item.Value!);
            }
        }
    }

    [AsyncMethodBuilder(typeof(ForgottenTaskBuilder))]
    private async Task CallWhileWaitingAsync()
    {
        while (TryTake(out var item))
        {
            try
            {
                var call = item.IsThere ? received(item.Value!, _ended.Token) : missed(_ended.Token);
                if (!call.IsCompleted)
                {
                    await GoOnAfterAsync(call).ConfigureAwait(false);
                    return;
                }

                await call.ConfigureAwait(false);
            }
            catch (Exception exception)
            {
                Report(exception);
            }
        }
    }

    /// <summary>
    /// The thread that completes a call belongs to the application, and may hold a lock. So the next call starts from the queue of
    /// callbacks.
    /// </summary>
    private async Task GoOnAfterAsync(ValueTask call)
    {
        try
        {
            await call.ConfigureAwait(false);
        }
        catch (Exception exception)
        {
            Report(exception);
        }

        StartCalls();
    }

    private void Report(Exception exception)
    {
        if (!_hasThrown && !(exception is OperationCanceledException && _ended.IsCancellationRequested))
        {
            _hasThrown = true;
            Log.SubscriberFailed(logger, exception);
        }
    }

    private bool TryTake(out Item item)
    {
        lock (_lock)
        {
            var isThere = _waiting.TryDequeue(out item);
            _waitingBytes -= item.Bytes;
            _endsWithLoss &= _waiting.Count > 0;
            _isRunning = isThere;
            return isThere;
        }
    }

    /// <summary>What was received; the default stands for a loss.</summary>
    private readonly record struct Item(bool IsThere, T? Value, int Bytes);
}
