using DistCache.Guarding;
using Microsoft.Extensions.Caching.Distributed;
using ZiggyCreatures.Caching.Fusion;

namespace DistCache.FusionCache;

/// <summary>The L2 of one FusionCache. It knows which keys are being written.</summary>
internal sealed class WatchedDistributedCache(IDistributedCache inner, FusionCacheOptions options) : IDistributedCache
{
    private readonly Lock _lock = new();
    private readonly Dictionary<string, int> _writes = [];

    /// <summary>Whether a write of this key of L1 is running, or has failed so recently that auto-recovery may not know it yet.</summary>
    public bool IsWriting(string key)
    {
        var (version, separator) = (
            FusionCacheOptions.DistributedCacheWireFormatVersion,
            options.InternalStrings.DistributedCacheWireFormatSeparator
        );
        var written = options.DistributedCacheKeyModifierMode switch
        {
            CacheKeyModifierMode.Prefix => version + separator + key,
            CacheKeyModifierMode.Suffix => key + separator + version,
            _ => key,
        };
        lock (_lock)
        {
            return _writes.ContainsKey(written);
        }
    }

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options)
    {
        Count(key, 1);
        var delay = WatchedMemoryCache.StepTime;
        try
        {
            inner.Set(key, value, options);
            delay = TimeSpan.Zero;
        }
        finally
        {
            EndAsync(key, delay).Forget();
        }
    }

    public async Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        Count(key, 1);
        var delay = WatchedMemoryCache.StepTime;
        try
        {
            await inner.SetAsync(key, value, options, token).ConfigureAwait(false);
            delay = TimeSpan.Zero;
        }
        finally
        {
            EndAsync(key, delay).Forget();
        }
    }

    public byte[]? Get(string key) => inner.Get(key);

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => inner.GetAsync(key, token);

    public void Refresh(string key) => inner.Refresh(key);

    public Task RefreshAsync(string key, CancellationToken token = default) => inner.RefreshAsync(key, token);

    public void Remove(string key) => inner.Remove(key);

    public Task RemoveAsync(string key, CancellationToken token = default) => inner.RemoveAsync(key, token);

    private async Task EndAsync(string key, TimeSpan delay)
    {
        await Task.Delay(delay).ConfigureAwait(false);
        Count(key, -1);
    }

    private void Count(string key, int change)
    {
        lock (_lock)
        {
            if ((_writes[key] = _writes.GetValueOrDefault(key) + change) == 0)
            {
                _writes.Remove(key);
            }
        }
    }
}
