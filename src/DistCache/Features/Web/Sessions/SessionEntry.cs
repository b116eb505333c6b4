using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Web;

/// <summary>
/// The cache as ASP.NET Core's session sees it: one value in memory. The session parses and formats that value, and
/// <see cref="SessionStore"/> does the real reads and writes.
/// </summary>
internal sealed class SessionEntry(byte[]? loaded) : IDistributedCache
{
    public byte[]? Value { get; private set; } = loaded;

    public byte[]? Get(string key) => Value;

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => Task.FromResult(Value);

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Value = value;

    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        Value = value;
        return Task.CompletedTask;
    }

    public void Refresh(string key) { }

    public Task RefreshAsync(string key, CancellationToken token = default) => Task.CompletedTask;

    public void Remove(string key) => throw new NotSupportedException();

    public Task RemoveAsync(string key, CancellationToken token = default) => throw new NotSupportedException();
}
