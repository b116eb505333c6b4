using System.Buffers;
using DistCache.Diagnostics;
using DistCache.Engine;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Caches;

/// <summary>
/// The <see cref="IDistributedCache"/> that applications get. Makes each operation wait until the node has joined, and records metrics and
/// traces if there is a listener. Asynchronous operations have separate methods for that, so that the direct path needs no state machine.
/// </summary>
/// <param name="inner">Does the operations.</param>
/// <param name="gate">Knows whether the node has joined.</param>
/// <param name="ignored">Logs the failures of sets and refreshes; null if failures throw.</param>
/// <param name="prefix">The key prefix of a keyed cache.</param>
/// <param name="use">The kind of use under which the operations are counted.</param>
internal sealed class InstrumentedCache(
    DistributedCache inner,
    StartGate gate,
    IgnoredWrites? ignored = null,
    string? prefix = null,
    CacheUse use = CacheUse.DistributedCache
) : IBufferDistributedCache, IDisposable
{
    private readonly OperationObserver _observer = new(use, inner.HotKeys);
    private int _heldLocks;

    /// <summary>The locks that callers on this node hold.</summary>
    public int HeldLocks => Volatile.Read(ref _heldLocks);

    /// <summary>True for nearly every operation, which then costs no more than this check.</summary>
    private bool IsDirect => gate.IsOpen && !Operation.IsObserved;

    /// <summary>The part of this cache whose keys begin with a prefix.</summary>
    public InstrumentedCache WithPrefix(string added) => new(inner, gate, ignored, added, use);

    /// <summary>The same cache for another feature of the library, whose operations are counted separately.</summary>
    public InstrumentedCache For(CacheUse other) => new(inner, gate, ignored, prefix, other);

    /// <summary>A get for a caller that records the operation itself, because not every entry is a hit for that caller.</summary>
    public async Task<byte[]?> GetUnrecordedAsync(string key, CancellationToken token) =>
        await gate.WaitToReadAsync(token).ConfigureAwait(false) ? await inner.GetAsync(FullKey(key), token).ConfigureAwait(false) : null;

    /// <inheritdoc cref="DistributedCache.PeekAsync"/>
    public async Task<byte[]?> PeekAsync(string key)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Get, key);
        var value = await inner.PeekAsync(key).ConfigureAwait(false);
        operation?.Found(value);
        return value;
    }

    public byte[]? Get(string key)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Get, key);
        var value = gate.WaitToRead() ? inner.Get(key) : null;
        operation?.Found(value);
        return value;
    }

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) =>
        IsDirect ? inner.GetAsync(FullKey(key), token) : ObserveGetAsync(FullKey(key), token);

    public bool TryGet(string key, IBufferWriter<byte> destination)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Get, key);
        var isHit = gate.WaitToRead() && inner.TryGet(key, destination);
        operation?.Found(isHit);
        return isHit;
    }

    public ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token = default) =>
        IsDirect ? inner.TryGetAsync(FullKey(key), destination, token) : ObserveTryGetAsync(FullKey(key), destination, token);

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options)
    {
        ArgumentNullException.ThrowIfNull(value);
        Set(key, new ReadOnlySequence<byte>(value), options);
    }

    public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Set, key);
        try
        {
            gate.WaitToWrite();
            inner.Set(key, value, options);
            operation?.Succeeded();
        }
        catch (DistCacheUnavailableException exception) when (ignored is not null)
        {
            ignored.Add(exception);
        }
    }

    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        ArgumentNullException.ThrowIfNull(value);
        return SetAsync(key, new ReadOnlySequence<byte>(value), options, token).AsTask();
    }

    public ValueTask SetAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        CancellationToken token = default
    ) =>
        IsDirect && ignored is null
            ? inner.SetAsync(FullKey(key), value, options, token)
            : ObserveSetAsync(FullKey(key), value, options, token);

    public void Refresh(string key)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Refresh, key);
        try
        {
            if (gate.WaitToRead())
            {
                inner.Refresh(key);
            }

            operation?.Succeeded();
        }
        catch (DistCacheUnavailableException exception) when (ignored is not null)
        {
            ignored.Add(exception);
        }
    }

    public Task RefreshAsync(string key, CancellationToken token = default) =>
        IsDirect && ignored is null ? inner.RefreshAsync(FullKey(key), token) : ObserveRefreshAsync(FullKey(key), token);

    public void Remove(string key)
    {
        key = FullKey(key);
        using var operation = _observer.Observe(Operation.Remove, key);
        gate.WaitToWrite();
        inner.Remove(key);
        operation?.Succeeded();
    }

    public Task RemoveAsync(string key, CancellationToken token = default) =>
        IsDirect ? inner.RemoveAsync(FullKey(key), token) : ObserveRemoveAsync(FullKey(key), token);

    /// <summary>
    /// Only the node's own instance disposes the shared inner cache. A service provider may dispose a wrapper while services still use the
    /// others.
    /// </summary>
    public void Dispose()
    {
        if (prefix is null && ignored is null)
        {
            // Calls must reach the inner cache, which throws ObjectDisposedException.
            inner.Dispose();
            gate.KeepOpen();
        }
    }

    public void CountLocks(int change) => Interlocked.Add(ref _heldLocks, change);

    private string FullKey(string key) => prefix is null ? key : prefix + (key ?? throw new ArgumentNullException(nameof(key)));

    private async Task<byte[]?> ObserveGetAsync(string key, CancellationToken token)
    {
        using var operation = _observer.Observe(Operation.Get, key);
        var value = await gate.WaitToReadAsync(token).ConfigureAwait(false) ? await inner.GetAsync(key, token).ConfigureAwait(false) : null;
        operation?.Found(value);
        return value;
    }

    private async ValueTask<bool> ObserveTryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token)
    {
        using var operation = _observer.Observe(Operation.Get, key);
        var isHit =
            await gate.WaitToReadAsync(token).ConfigureAwait(false)
            && await inner.TryGetAsync(key, destination, token).ConfigureAwait(false);
        operation?.Found(isHit);
        return isHit;
    }

    private async ValueTask ObserveSetAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        CancellationToken token
    )
    {
        using var operation = _observer.Observe(Operation.Set, key);
        try
        {
            await gate.WaitToWriteAsync(token).ConfigureAwait(false);
            await inner.SetAsync(key, value, options, token).ConfigureAwait(false);
            operation?.Succeeded();
        }
        catch (DistCacheUnavailableException exception) when (ignored is not null)
        {
            ignored.Add(exception);
        }
    }

    private async Task ObserveRefreshAsync(string key, CancellationToken token)
    {
        using var operation = _observer.Observe(Operation.Refresh, key);
        try
        {
            if (await gate.WaitToReadAsync(token).ConfigureAwait(false))
            {
                await inner.RefreshAsync(key, token).ConfigureAwait(false);
            }

            operation?.Succeeded();
        }
        catch (DistCacheUnavailableException exception) when (ignored is not null)
        {
            ignored.Add(exception);
        }
    }

    private async Task ObserveRemoveAsync(string key, CancellationToken token)
    {
        using var operation = _observer.Observe(Operation.Remove, key);
        await gate.WaitToWriteAsync(token).ConfigureAwait(false);
        await inner.RemoveAsync(key, token).ConfigureAwait(false);
        operation?.Succeeded();
    }
}
