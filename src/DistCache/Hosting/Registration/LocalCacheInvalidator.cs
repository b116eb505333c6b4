using DistCache.Guarding;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Hosting;

namespace DistCache.Hosting;

/// <summary>
/// Removes changed keys from the application's <see cref="IMemoryCache"/>, where Microsoft's HybridCache keeps its L1 entries. Each key is
/// removed twice, at once and one to two seconds later, because of this race:
/// <list type="number">
/// <item>This process reads the old value of a key for HybridCache.</item>
/// <item>Another node writes the key. The first removal finds no L1 entry yet.</item>
/// <item>HybridCache stores the old value as its L1 entry.</item>
/// </list>
/// </summary>
internal sealed class LocalCacheInvalidator(DistCacheCluster cluster, IMemoryCache copies, TimeProvider time) : IHostedService, IDisposable
{
    /// <summary>Above this many keys, all L1 entries are removed instead of tracking each key.</summary>
    public const int MaximumKeys = 100_000;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private HashSet<string> _recent = [];
    private HashSet<string> _earlier = [];
    private bool _isAllRecent;
    private bool _isAllEarlier;
    private IDisposable? _watch;
    private ITimer? _timer;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = time.CreateGuardedTimer(static self => ((LocalCacheInvalidator)self!).RemoveAgain(), this, Interval, Interval);
        _watch = cluster.Watch("", Remove, RemoveAll);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose()
    {
        _watch?.Dispose();
        _timer?.Dispose();
    }

    public void Remove(string key)
    {
        copies.Remove(key);
        lock (_lock)
        {
            if (!_isAllRecent && _recent.Add(key) && _recent.Count >= MaximumKeys)
            {
                (_recent, _isAllRecent) = ([], true);
            }
        }
    }

    /// <summary>Removes all L1 entries, because writes may have been missed.</summary>
    public void RemoveAll()
    {
        lock (_lock)
        {
            (_recent, _isAllRecent) = ([], true);
        }

        Forget();
    }

    private void RemoveAgain()
    {
        try
        {
            RemoveEarlier();
        }
        catch (ObjectDisposedException)
        {
            // The memory cache is gone, and its entries with it.
            Dispose();
        }
    }

    private void RemoveEarlier()
    {
        HashSet<string> empty = [];
        HashSet<string> keys;
        bool isAll;
        lock (_lock)
        {
            (keys, isAll) = (_earlier, _isAllEarlier);
            (_earlier, _isAllEarlier) = (_recent, _isAllRecent);
            (_recent, _isAllRecent) = (empty, false);
        }

        if (isAll)
        {
            Forget();
            return;
        }

        foreach (var key in keys)
        {
            copies.Remove(key);
        }
    }

    /// <summary>
    /// Empties the memory cache, except for entries marked <see cref="CacheItemPriority.NeverRemove"/>. L1 entries never have that
    /// priority.
    /// </summary>
    private void Forget() => (copies as MemoryCache)?.Compact(1);
}
