using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Integrations.Tests;

/// <summary>The distributed cache of one instance, whose writes a test can fail and whose calls it can hold.</summary>
internal sealed class FaultyCache(IDistributedCache inner) : IDistributedCache
{
    public bool FailsWrites { get; set; }

    /// <summary>Runs before each asynchronous read, with the key.</summary>
    public Func<string, Task> BeforeRead { get; set; } = static _ => Task.CompletedTask;

    /// <summary>Runs before each asynchronous write of a value.</summary>
    public Func<Task> BeforeWrite { get; set; } = static () => Task.CompletedTask;

    private IDistributedCache Writable => FailsWrites ? throw new IOException("The test fails this write.") : inner;

    public byte[]? Get(string key) => inner.Get(key);

    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        await BeforeRead(key).ConfigureAwait(false);
        return await inner.GetAsync(key, token).ConfigureAwait(false);
    }

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Writable.Set(key, value, options);

    public async Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        await BeforeWrite().ConfigureAwait(false);
        await Writable.SetAsync(key, value, options, token).ConfigureAwait(false);
    }

    public void Refresh(string key) => inner.Refresh(key);

    public Task RefreshAsync(string key, CancellationToken token = default) => inner.RefreshAsync(key, token);

    public void Remove(string key) => Writable.Remove(key);

    public Task RemoveAsync(string key, CancellationToken token = default) => Writable.RemoveAsync(key, token);
}
