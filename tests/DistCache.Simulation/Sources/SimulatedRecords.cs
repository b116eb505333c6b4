using System.Text;
using DistCache.Caches;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Protocol;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Simulation.Sources;

/// <summary>What <see cref="VersionedCache"/> does for a source, without its threads: the changes are made by the same code.</summary>
internal sealed class SimulatedRecords(CacheEngine engine, Seams seams, string prefix) : IDistCache
{
    private static readonly TimeSpan LockPoll = TimeSpan.FromMilliseconds(50);

    public async ValueTask<CacheItem?> GetAsync(string key, CancellationToken cancellationToken = default) =>
        await engine.Entries.ReadAsync(Encode(key), cancellationToken) is { } entry
            ? new CacheItem(entry.Value, new CacheVersion(entry.Version), null)
            : null;

    public async ValueTask<CacheVersion> SetAsync(
        string key,
        ReadOnlyMemory<byte> value,
        DistributedCacheEntryOptions? options = null,
        CancellationToken cancellationToken = default
    ) => new((await ChangeAsync(Encode(key), ChangeCondition.Always, default, value)).Version);

    public async ValueTask<bool> TryRemoveAsync(string key, CacheVersion expected, CancellationToken cancellationToken = default) =>
        (await ChangeAsync(Encode(key), ChangeCondition.Version, expected.Value, value: null)).Outcome == ChangeOutcome.Changed;

    public async ValueTask<bool> IsAbsentAsync(string key) =>
        (await ChangeAsync(Encode(key), ChangeCondition.Nothing, default, value: null)).Outcome == ChangeOutcome.Changed;

    public async ValueTask<CacheLock?> TryLockAsync(
        string name,
        TimeSpan lease,
        TimeSpan waitAtMost = default,
        CancellationToken cancellationToken = default
    )
    {
        var acquire = engine.Locks.NewAcquire([EntryKey.LockMark, .. Encode(name)], lease);
        for (var began = seams.Time.GetTimestamp(); ; )
        {
            var (startedAt, startedOn) = (seams.Time.GetTimestamp(), seams.Time.GetUtcNow());
            var reply = Checked(await engine.Locks.AcquireAsync(acquire, cancellationToken));
            if (reply.Outcome == ChangeOutcome.Changed)
            {
                return new CacheLock(
                    (long)reply.Version.Clock,
                    lease,
                    startedAt,
                    startedOn,
                    seams.Time,
                    () => new(engine.Locks.ReleaseAsync(acquire, reply.Version)),
                    ended: static () => { }
                );
            }

            if (seams.Time.GetElapsedTime(began) >= waitAtMost)
            {
                return null;
            }

            await Task.Delay(LockPoll * (0.5 + seams.Random.NextDouble()), seams.Time, cancellationToken);
        }
    }

    public async ValueTask<CacheVersion?> TrySetAsync(
        string key,
        ReadOnlyMemory<byte> value,
        CacheVersion expected,
        DistributedCacheEntryOptions? options = null,
        CancellationToken cancellationToken = default
    ) =>
        await ChangeAsync(
            Encode(key),
            expected == CacheVersion.None ? ChangeCondition.Nothing : ChangeCondition.Version,
            expected.Value,
            value
        )
            is { Outcome: ChangeOutcome.Changed } reply
            ? new CacheVersion(reply.Version)
            : null;

    public ValueTask<long> IncrementAsync(
        string key,
        long by = 1,
        DistributedCacheEntryOptions? whenCreated = null,
        CancellationToken cancellationToken = default
    ) => throw new NotSupportedException();

    public ValueTask<IReadOnlyDictionary<string, CacheItem>> GetManyAsync(
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => throw new NotSupportedException();

    public ValueTask SetManyAsync(
        IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        DistributedCacheEntryOptions? options = null,
        CancellationToken cancellationToken = default
    ) => throw new NotSupportedException();

    public ValueTask RemoveManyAsync(IEnumerable<string> keys, CancellationToken cancellationToken = default) =>
        throw new NotSupportedException();

    public ValueTask ClearAsync(string prefix, CancellationToken cancellationToken = default) => throw new NotSupportedException();

    private byte[] Encode(string key) => [.. EntryKey.RecordMark, .. Encoding.UTF8.GetBytes(prefix + key)];

    private async ValueTask<ChangeReply> ChangeAsync(
        byte[] key,
        ChangeCondition condition,
        EntryVersion expected,
        ReadOnlyMemory<byte>? value
    )
    {
        var remaining = value is null ? default : RemainingTime.Unlimited;
        var request = new CompareAndSetRequest(
            key,
            condition,
            expected,
            value is null,
            KeepsExpiration: false,
            remaining,
            value ?? default,
            0
        );
        return Checked(await engine.Changes.ChangeAsync(request, CancellationToken.None));
    }

    private static ChangeReply Checked(ChangeReply reply) =>
        reply.Outcome is ChangeOutcome.Changed or ChangeOutcome.NotExpected
            ? reply
            : throw new DistCacheUnavailableException($"{reply.Outcome}");
}
