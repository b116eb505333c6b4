using System.Buffers;
using DistCache.Sources;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache;

/// <summary>
/// A cache in front of a database. It loads what it does not have, once in the whole cluster, and writes to the database as <see cref="SourceOptions.Write"/> says. Register it
/// with <c>AddSourcedCache</c>.
/// </summary>
/// <typeparam name="TKey">The type of the keys, such as <see cref="int"/>, <see cref="Guid"/> or <see cref="string"/>.</typeparam>
/// <typeparam name="TValue">The type of the values.</typeparam>
public sealed class SourcedCache<TKey, TValue> : ISource
    where TKey : notnull, ISpanParsable<TKey>
    where TValue : class
{
    private readonly string _name;
    private readonly HybridCache _cache;
    private readonly IHybridCacheSerializer<TValue> _serializer;
    private readonly SourceCalls<TKey, TValue> _calls;
    private readonly SourceWrite _write;
    private readonly HybridCacheEntryOptions _entryOptions;
    private readonly SourceWriter _writer;

    internal SourcedCache(
        string name,
        HybridCache cache,
        IHybridCacheSerializer<TValue> serializer,
        SourceCalls<TKey, TValue> calls,
        SourceOptions options,
        Func<Func<string, ReadOnlyMemory<byte>?, CacheVersion, CancellationToken, Task>, Func<string, CancellationToken, ValueTask>, SourceWriter> makeWriter)
    {
        (_name, _cache, _serializer, _calls, _write) = (name, cache, serializer, calls, options.Write);
        _entryOptions = new HybridCacheEntryOptions { Expiration = options.Expiration };
        _writer = makeWriter(SaveAsync, _cache.RemoveAsync);
    }

    string ISource.Name => _name;

    SourceWriter ISource.Writer => _writer;

    /// <summary>Reads a value, and loads it from the database if the cache does not have it. Null if the database has none either, which the cache remembers too.</summary>
    /// <param name="key">The key.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ArgumentException">The text of the key does not have the whole key.</exception>
    public ValueTask<TValue?> GetAsync(TKey key, CancellationToken cancellationToken = default) =>
        _cache.GetOrCreateAsync(SourceKey<TKey>.ToText(key), (this, key), static (state, token) => state.Item1.LoadAsync(state.key, token), _entryOptions, tags: null, cancellationToken);

    /// <summary>Writes a value to the database and the cache, in the order of <see cref="SourceOptions.Write"/>.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value. To remove one, call <see cref="RemoveAsync"/>.</param>
    /// <param name="cancellationToken">Cancels the wait. The value may still be written.</param>
    /// <exception cref="InvalidOperationException">The source was added without <c>save</c>.</exception>
    /// <exception cref="DistCacheUnavailableException">The nodes that have the key did not answer in time. Whether the value was written is unknown.</exception>
    /// <exception cref="TimeoutException">The database did not answer within <see cref="SourceOptions.SaveTimeout"/>.</exception>
    public ValueTask SetAsync(TKey key, TValue value, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(value);
        if (_calls.Save is null)
        {
            throw new InvalidOperationException($"The source \"{_name}\" can only be read: pass a save function to AddSourcedCache.");
        }

        var text = SourceKey<TKey>.ToText(key);
        var bytes = new ArrayBufferWriter<byte>();
        _serializer.Serialize(value, bytes);
        return _write switch
        {
            SourceWrite.Behind => _writer.WriteBehindAsync(text, bytes.WrittenMemory, cancellationToken),
            SourceWrite.Around => _writer.WriteThroughAsync(text, bytes.WrittenMemory, () => _cache.RemoveAsync(text, CancellationToken.None), cancellationToken),
            _ => _writer.WriteThroughAsync(text, bytes.WrittenMemory, () => _cache.SetAsync(text, value, _entryOptions, tags: null, CancellationToken.None), cancellationToken),
        };
    }

    /// <summary>Deletes a value from the database and the cache.</summary>
    /// <param name="key">The key.</param>
    /// <param name="cancellationToken">Cancels the wait. The value may still be deleted.</param>
    /// <exception cref="InvalidOperationException">The source was added without <c>delete</c>.</exception>
    /// <exception cref="DistCacheUnavailableException">The nodes that have the key did not answer in time. Whether the value was deleted is unknown.</exception>
    /// <exception cref="TimeoutException">The database did not answer within <see cref="SourceOptions.SaveTimeout"/>.</exception>
    public ValueTask RemoveAsync(TKey key, CancellationToken cancellationToken = default)
    {
        if (_calls.Delete is null)
        {
            throw new InvalidOperationException($"The source \"{_name}\" cannot delete: pass a delete function to AddSourcedCache.");
        }

        var text = SourceKey<TKey>.ToText(key);
        return _write == SourceWrite.Behind
            ? _writer.WriteBehindAsync(text, value: null, cancellationToken)
            : _writer.WriteThroughAsync(text, value: null, () => _cache.RemoveAsync(text, CancellationToken.None), cancellationToken);
    }

    /// <summary>Waits until the database has everything that was written on this node before the call. A host does this before its node leaves.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task FlushAsync(CancellationToken cancellationToken = default) => _writer.Unfinished.FinishAllAsync(cancellationToken);

    private async ValueTask<TValue?> LoadAsync(TKey key, CancellationToken cancellationToken)
    {
        try
        {
            // With each strategy, because another node may write behind.
            if (await _writer.FindAsync(SourceKey<TKey>.ToText(key), cancellationToken).ConfigureAwait(false) is { Task: not SourceTask.Forget } record)
            {
                return record.Task == SourceTask.Delete ? null : _serializer.Deserialize(new ReadOnlySequence<byte>(record.Value));
            }
        }
        catch (DistCacheUnavailableException) when (_write != SourceWrite.Behind)
        {
            // The database has everything that was written with this strategy.
        }

        return await _calls.RunAsync(services => _calls.Load(services, key, cancellationToken)).ConfigureAwait(false);
    }

    // Writes what this node or another one has recorded. On another thread, since the application's code may block it.
    private Task SaveAsync(string text, ReadOnlyMemory<byte>? value, CacheVersion version, CancellationToken cancellationToken) => Task.Run(
        async () =>
        {
            var key = SourceKey<TKey>.Parse(text);
            if (value is { } bytes)
            {
                var save = _calls.Save ?? throw new InvalidOperationException($"Another node has written to \"{_name}\", but here the source has no save function.");
                await _calls.RunAsync(services => save(services, key, _serializer.Deserialize(new ReadOnlySequence<byte>(bytes)), version, cancellationToken)).ConfigureAwait(false);
            }
            else
            {
                var delete = _calls.Delete ?? throw new InvalidOperationException($"Another node has deleted from \"{_name}\", but here the source has no delete function.");
                await _calls.RunAsync(services => delete(services, key, version, cancellationToken)).ConfigureAwait(false);
            }
        },
        CancellationToken.None);
}
