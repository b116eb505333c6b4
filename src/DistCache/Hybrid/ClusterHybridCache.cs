using System.Collections.Concurrent;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Serialization;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>
/// The <see cref="HybridCache"/> of a node. In the whole cluster one factory runs for a key (<see cref="Claim"/>), and all callers on a node wait for it together
/// (<see cref="Flight"/>).
/// </summary>
/// <param name="store">What this cache shares with others of the node.</param>
/// <param name="serializers">The serializers of the application.</param>
/// <param name="prefix">What stands before each key.</param>
/// <param name="losses">What is done about objects that do not survive their serializer.</param>
internal sealed class ClusterHybridCache(HybridStore store, SerializerTable serializers, string prefix, ILossPolicy losses) : HybridCache
{
    /// <summary>So many keys of one call are removed at the same time.</summary>
    private const int ManyAtOnce = 128;

    /// <summary>The part of its lifetime that an object must have left, or it is refreshed.</summary>
    private const double LastPart = 0.2;

    private readonly ConcurrentDictionary<string, Flight> _flights = new();
    private readonly ulong _everything = HybridStore.TagOf(prefix, HybridStore.Everything);
    private readonly ObjectTable _objects = new(store, HybridStore.TagOf(prefix, HybridStore.Everything));

    public ILossPolicy Losses => losses;

    public override ValueTask<T> GetOrCreateAsync<TState, T>(
        string key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        ArgumentNullException.ThrowIfNull(factory);
        if (cancellationToken.IsCancellationRequested)
        {
            return ValueTask.FromCanceled<T>(cancellationToken);
        }

        if (!Has(options, HybridCacheEntryFlags.DisableLocalCacheRead) && _objects.TryGet<T>(key, Has(options, HybridCacheEntryFlags.DisableDistributedCacheRead), out var kept))
        {
            CountHit();
            return new ValueTask<T>(kept);
        }

        var name = prefix + key;
        if (TryEncode(key, name) is { } bytes)
        {
            return FindOrCreateAsync(key, name, bytes, state, factory, options, tags, cancellationToken);
        }

        return Has(options, HybridCacheEntryFlags.DisableUnderlyingData) ? default : factory(state, cancellationToken);
    }

    public override async ValueTask SetAsync<T>(
        string key, T value, HybridCacheEntryOptions? options = null, IEnumerable<string>? tags = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        var name = prefix + key;
        var demand = new Demand<T>(store, name, [], static _ => default, serializers.Get<T>(), Encode(tags), _everything, LifetimeOf(options));
        if (TryEncode(key, name) is null)
        {
            return;
        }

        if (Has(options, HybridCacheEntryFlags.DisableDistributedCacheWrite))
        {
            Overwrite(key, name);
            KeepOwn(key, value, demand, options!, store.NextMoment(), _objects.ChangesOf(key));
            return;
        }

        // An object that is over at once takes the place of the present one, too.
        await (demand.Lifetime > 0
            ? store.SetAsync(name, demand.Write(value, store.NextMoment()), demand.Remaining, cancellationToken)
            : new ValueTask(store.RemoveAsync(name, cancellationToken))).ConfigureAwait(false);
        Overwrite(key, name);
    }

    public override async ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        var name = prefix + key;
        if (store.TryEncode(name) is not null)
        {
            await store.RemoveAsync(name, cancellationToken).ConfigureAwait(false);
            Overwrite(key, name);
        }
    }

    public override async ValueTask RemoveAsync(IEnumerable<string> keys, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        foreach (var some in keys.Chunk(ManyAtOnce))
        {
            await Task.WhenAll(some.Select(key => RemoveAsync(key, cancellationToken).AsTask())).ConfigureAwait(false);
        }
    }

    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(tag);
        return RemoveByTagAsync([tag], cancellationToken);
    }

    public override async ValueTask RemoveByTagAsync(IEnumerable<string> tags, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(tags);
        ulong[] hashes = [.. tags.Where(static tag => !string.IsNullOrWhiteSpace(tag)).Select(tag => HybridStore.TagOf(prefix, tag)).Distinct()];
        if (hashes.Length > 0)
        {
            await store.RemoveTagsAsync(hashes, cancellationToken).ConfigureAwait(false);
        }
    }

    private static bool Has(HybridCacheEntryOptions? options, HybridCacheEntryFlags flag) => ((options?.Flags ?? HybridCacheEntryFlags.None) & flag) == flag;

    private static void CountHit()
    {
        if (Operation.IsObserved)
        {
            using var operation = Operation.Begin(Operation.Get);
            operation.Found(true);
        }
    }

    private async ValueTask<T> FindOrCreateAsync<TState, T>(
        string text,
        string name,
        byte[] key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options,
        IEnumerable<string>? tags,
        CancellationToken cancellationToken)
    {
        var serializer = serializers.Get<T>();
        if (Has(options, HybridCacheEntryFlags.DisableDistributedCacheRead))
        {
            var own = MakeDemand(name, key, state, factory, serializer, options, tags);
            return Has(options, HybridCacheEntryFlags.DisableDistributedCacheWrite) ? await FindOrCreateOwnAsync(text, own, options!, cancellationToken).ConfigureAwait(false)
                : Has(options, HybridCacheEntryFlags.DisableUnderlyingData) ? default!
                : await ReplaceAsync(text, own, cancellationToken).ConfigureAwait(false);
        }

        var claim = _flights.TryGetValue(name, out var running) ? running.ClaimNumber : 0;
        var (isKnown, held) = await store.TryReadAsync(key, cancellationToken).ConfigureAwait(false);
        if (held is { } entry && store.IsFresh(entry, _everything) && Demand<T>.TryRead(store, serializer, entry, out var value))
        {
            if (store.Options.RefreshAhead && IsEnding(entry) && !Has(options, HybridCacheEntryFlags.DisableUnderlyingData))
            {
                Refresh(MakeDemand(name, key, state, factory, serializer, options, tags), entry);
            }
            else if (Demand<T>.IsShared && !Has(options, HybridCacheEntryFlags.DisableLocalCacheWrite))
            {
                var freshFor = entry.FreshFor - (store.Options.RefreshAhead ? LastPart * entry.Lifetime : 0);
                _objects.Keep(text, value, entry, Math.Min(freshFor, options?.LocalCacheExpiration?.TotalMilliseconds ?? freshFor));
            }

            return value;
        }

        if (isKnown && claim != 0 && held?.Claim != claim)
        {
            // The key was set or removed since the factory started, perhaps on another node.
            Forget(name, running!);
        }

        if (Has(options, HybridCacheEntryFlags.DisableUnderlyingData))
        {
            return default!;
        }

        var demand = MakeDemand(name, key, state, factory, serializer, options, tags);
        return await CreateAsync(isKnown ? demand : demand with { Lifetime = 0 }, held, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Makes a new object, whatever there is. It is stored unless the key was set or removed meanwhile.</summary>
    private async ValueTask<T> ReplaceAsync<T>(string text, Demand<T> demand, CancellationToken cancellationToken)
    {
        var (isKnown, held) = demand.Lifetime > 0 ? await store.TryReadAsync(demand.Key, cancellationToken).ConfigureAwait(false) : (false, null);
        var startedAt = store.NextMoment();
        var value = await demand.RunFactoryAsync(cancellationToken).ConfigureAwait(false);
        if (isKnown)
        {
            var bytes = demand.Write(value, startedAt);
            var reply = await store.ChangeAsync(demand.Key, held?.Version ?? default, bytes, demand.Remaining).ConfigureAwait(false);
            if (reply.Outcome == ChangeOutcome.NotUpgraded)
            {
                await store.TrySetAsync(demand.Name, bytes, demand.Remaining).ConfigureAwait(false);
            }

            Overwrite(text, demand.Name);
        }

        return value;
    }

    /// <summary>The caller wants no entry in the cluster: the object is this node's own, and is kept in the heap.</summary>
    private async ValueTask<T> FindOrCreateOwnAsync<T>(string text, Demand<T> demand, HybridCacheEntryOptions options, CancellationToken cancellationToken)
    {
        if (!Has(options, HybridCacheEntryFlags.DisableLocalCacheRead) && _objects.TryGet<HybridEntry>(text, isOwn: true, out var kept) && demand.TryRead(kept, out var copy))
        {
            return copy;
        }

        if (Has(options, HybridCacheEntryFlags.DisableUnderlyingData))
        {
            return default!;
        }

        var (changes, startedAt) = (_objects.ChangesOf(text), store.NextMoment());
        var value = await CreateAsync(demand, held: null, cancellationToken).ConfigureAwait(false);
        KeepOwn(text, value, demand, options, startedAt, changes);
        return value;
    }

    private void KeepOwn<T>(string text, T value, Demand<T> demand, HybridCacheEntryOptions options, ulong startedAt, uint changes)
    {
        if (Has(options, HybridCacheEntryFlags.DisableLocalCacheWrite) || demand.TryWrite(value, startedAt) is not { } bytes)
        {
            return;
        }

        var entry = HybridEntry.Read(bytes, default, Expiration.Never);
        var lifetime = (options.LocalCacheExpiration ?? options.Expiration ?? store.Options.Expiration).TotalMilliseconds;
        if (Demand<T>.IsShared)
        {
            _objects.KeepOwn(text, value, entry, lifetime, changes);
        }
        else
        {
            // Each caller may change its object.
            _objects.KeepOwn(text, entry, entry, lifetime, changes);
        }
    }

    private async ValueTask<T> CreateAsync<T>(Demand<T> demand, HybridEntry? held, CancellationToken cancellationToken)
    {
        if (FactoryRun.IsInsideOf(store, demand.Name))
        {
            throw new InvalidOperationException("The factory of a key asks for the same key, so it would wait for itself.");
        }

        while (true)
        {
            if (!_flights.TryGetValue(demand.Name, out var flight))
            {
                var first = new Flight<T>(demand);
                if (_flights.TryAdd(demand.Name, first))
                {
                    _ = RunAsync(first, held);
                    return await first.WaitAsync(isFirst: true, Timeout.InfiniteTimeSpan, cancellationToken).ConfigureAwait(false);
                }

                continue;
            }

            // A refresh without a claim may end with the old object, which may have been removed by now.
            if (flight is not Flight<T> same || flight.IsOutdated || flight is { IsRefresh: true, ClaimNumber: 0 } || !same.TryJoin())
            {
                Forget(demand.Name, flight);
                continue;
            }

            try
            {
                // Two factories may wait for each other.
                return await same.WaitAsync(isFirst: false, FactoryRun.IsInside ? store.Options.MaximumWait : Timeout.InfiniteTimeSpan, cancellationToken).ConfigureAwait(false);
            }
            catch (TimeoutException) when (FactoryRun.IsInside && !same.IsCompleted)
            {
                Forget(demand.Name, flight);
            }
        }
    }

    /// <summary>Makes an object again while callers get the old one.</summary>
    private void Refresh<T>(Demand<T> demand, in HybridEntry held)
    {
        var flight = new Flight<T>(demand) { IsRefresh = true };
        if (demand.Lifetime > 0 && _flights.TryAdd(demand.Name, flight))
        {
            _ = RunAsync(flight, held);
        }
    }

    private async Task RunAsync<T>(Flight<T> flight, HybridEntry? held)
    {
        await flight.RunAsync(held).ConfigureAwait(false);
        Forget(flight.Name, flight);
    }

    /// <summary>Later callers do not join this flight.</summary>
    private void Forget(string name, Flight flight) => _flights.TryRemove(new(name, flight));

    private void Overwrite(string text, string name)
    {
        _objects.Forget(text);
        if (_flights.TryRemove(name, out var flight))
        {
            flight.IsOverwritten = true;
        }
    }

    private bool IsEnding(in HybridEntry entry) => entry.FreshFor < LastPart * entry.Lifetime && !store.IsClaimed(entry, Claim.LeaseOf(store.Options));

    private Demand<T> MakeDemand<TState, T>(
        string name,
        byte[] key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        IHybridCacheSerializer<T> serializer,
        HybridCacheEntryOptions? options,
        IEnumerable<string>? tags) => new(store, name, key, token => factory(state, token), serializer, Encode(tags), _everything, LifetimeOf(options));

    /// <summary>The key of the entry; null if there can be none.</summary>
    private byte[]? TryEncode(string key, string name)
    {
        var bytes = string.IsNullOrWhiteSpace(key) ? null : store.TryEncode(name);
        if (bytes is null && store.BadKeys.TryPass())
        {
            Log.KeyNotStored(store.Logger, key.Length);
        }

        return bytes;
    }

    private long LifetimeOf(HybridCacheEntryOptions? options)
    {
        var lifetime = Has(options, HybridCacheEntryFlags.DisableDistributedCacheWrite) ? TimeSpan.Zero : options?.Expiration ?? store.Options.Expiration;
        return lifetime == TimeSpan.MaxValue ? Expiration.Never : (long)Math.Ceiling(Math.Max(0, lifetime.TotalMilliseconds));
    }

    private ReadOnlyMemory<byte> Encode(IEnumerable<string>? tags)
    {
        string[] all = tags is null ? [] : [.. tags.Distinct()];
        if (all.Length > HybridEntry.MaximumTags || Array.Exists(all, static tag => string.IsNullOrWhiteSpace(tag) || tag == HybridStore.Everything))
        {
            throw new ArgumentException($"A tag is empty or \"{HybridStore.Everything}\", which stands for all objects, or there are more than {HybridEntry.MaximumTags}.", nameof(tags));
        }

        return HybridStore.EncodeTags(prefix, all);
    }
}
