using DistCache.Guarding;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace DistCache.FusionCache;

/// <summary>Carries the notifications of one FusionCache, with FusionCache's own channel name and encoding.</summary>
internal sealed class DistCacheBackplane(DistCacheCluster cluster, ILogger logger, CancellationToken stopping) : IFusionCacheBackplane
{
    private volatile BackplaneSubscriptionOptions? _subscriber;
    private volatile LossRepair? _repair;
    private IDisposable? _subscription;

    /// <summary>Called when FusionCache has built the cache, before the application uses the cache.</summary>
    public void RepairLossesOf(IFusionCache cache, FusionCacheOptions options, WatchedMemoryCache memory)
    {
        var distributed = cache.DistributedCache is { } inner ? new WatchedDistributedCache(inner, options) : null;
        if (distributed is not null)
        {
            cache.SetupDistributedCache(distributed);
        }

        _repair = new LossRepair(cache, options, memory, distributed, Deliver, ObserveAsync, stopping);
    }

    public void Subscribe(BackplaneSubscriptionOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(options.ChannelName);
        _subscriber = options;

        // A loss is not reported as a reconnection. Each reconnection postpones auto-recovery by 5 s, and during a partition losses are
        // reported every 2 s.
        var subscription = cluster.Subscribe(
            options.ChannelName,
            received: bytes => Deliver(BackplaneMessage.FromByteArray(bytes.ToArray())),
            missed: () => ObserveAsync(() => _repair?.RunAsync() ?? default).Forget()
        );
        Interlocked.Exchange(ref _subscription, subscription)?.Dispose();
        options.ConnectHandler?.Invoke(new BackplaneConnectionInfo(isReconnection: false));
    }

    public ValueTask SubscribeAsync(BackplaneSubscriptionOptions options)
    {
        Subscribe(options);
        return default;
    }

    public void Unsubscribe()
    {
        _subscriber = null;
        _repair?.Stop();
        Interlocked.Exchange(ref _subscription, null)?.Dispose();
    }

    public ValueTask UnsubscribeAsync()
    {
        Unsubscribe();
        return default;
    }

    public ValueTask PublishAsync(BackplaneMessage message, FusionCacheEntryOptions options, CancellationToken token = default)
    {
        var channel = _subscriber?.ChannelName ?? throw new InvalidOperationException("The backplane is not subscribed to a channel.");
        return cluster.PublishAsync(channel, BackplaneMessage.ToByteArray(message), token);
    }

    public void Publish(BackplaneMessage message, FusionCacheEntryOptions options, CancellationToken token = default) =>
        PublishAsync(message, options, token).AsTask().GetAwaiter().GetResult();

    /// <summary>
    /// Does not wait for FusionCache, which may read the entry from L2: one slow read must not delay the other notifications. FusionCache
    /// ignores its own messages.
    /// </summary>
    private void Deliver(BackplaneMessage message)
    {
        _repair?.Note(message);
        ObserveAsync(() => _subscriber?.IncomingMessageHandlerAsync?.Invoke(message) ?? default).Forget();
    }

    private async Task ObserveAsync(Func<ValueTask> handle)
    {
        try
        {
            await handle().ConfigureAwait(false);
        }
        catch (Exception exception)
        {
            // Without a subscriber the cache has been disposed, and its calls are expected to fail.
            if (_subscriber is { } subscriber)
            {
                Log.NotificationFailed(logger, subscriber.CacheName, exception);
            }
        }
    }
}
