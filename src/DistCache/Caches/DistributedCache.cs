using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Runtime.CompilerServices;
using DistCache.Diagnostics;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace DistCache.Caches;

/// <summary>
/// The operations behind <see cref="InstrumentedCache"/>. Validates the arguments, encodes the key and completes the operation locally if possible. Otherwise it uses
/// <see cref="ReadCoordinator"/> and <see cref="WriteCoordinator"/>. Values are copied in both directions.
/// </summary>
[SkipLocalsInit] // Each call reserves stack space for the longest key, which need not be cleared.
internal sealed class DistributedCache(
    RoutingManager routingManager,
    EntryStore store,
    ReadCoordinator reads,
    WriteCoordinator writes,
    HybridClock clock,
    TimeProvider time,
    DistCacheOptions options,
    ILogger logger
) : IBufferDistributedCache, IDisposable
{
    /// <summary>Values up to this length need one lookup: they are read into a buffer of the thread. Longer ones need a second lookup after the length is known.</summary>
    private const int ScratchBytes = 8 << 10;

    [ThreadStatic]
    private static byte[]? _scratch;

    private readonly BlockingWait _blockingWait = new(options.Replication.Timeout, time, logger);
    private volatile bool _disposed;

    public byte[]? Get(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        WaitForOwnWrite(bytes);
        return TryGetHere(bytes, out var slot, out var value)
            ? value
            : ReadCoordinator.ToArray(BlockRead(reads.Begin(bytes, slot, renew: true, withValue: true)));
    }

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled<byte[]?>(token);
        }

        return writes.InFlight.EndOf(bytes) is { } write ? GetAfterAsync(write, bytes.ToArray(), token) : GetAsync(bytes, token);
    }

    public bool TryGet(string key, IBufferWriter<byte> destination)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        WaitForOwnWrite(bytes);
        return TryGetHere(bytes, destination, out var slot, out var isHit)
            ? isHit
            : TryWrite(BlockRead(reads.Begin(bytes, slot, renew: true, withValue: true)), destination);
    }

    public ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token = default)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return ValueTask.FromCanceled<bool>(token);
        }

        return writes.InFlight.EndOf(bytes) is { } write
            ? TryGetAfterAsync(write, bytes.ToArray(), destination, token)
            : TryGetAsync(bytes, destination, token);
    }

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options)
    {
        ArgumentNullException.ThrowIfNull(value);
        Set(key, new ReadOnlySequence<byte>(value), options);
    }

    public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        var expiration = ExpirationOf(options, value.Length);
        if (!TryWriteLocal(bytes, value, expiration, EntryFlags.None))
        {
            WaitForTurn(bytes);
            BlockWrite(
                value.Length > PeerLimits.InlineBytes
                    ? SetCopiedAsync(bytes.ToArray(), value, expiration)
                    : SetRemoteAsync(bytes, value, expiration, default),
                (int)value.Length
            );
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
    )
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        var expiration = ExpirationOf(options, value.Length);
        if (token.IsCancellationRequested)
        {
            return ValueTask.FromCanceled(token);
        }

        return TryWriteLocal(bytes, value, expiration, EntryFlags.None) ? default : SetRemoteAsync(bytes, value, expiration, token);
    }

    public void Refresh(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (!TryRefreshLocal(bytes))
        {
            BlockRead(reads.Begin(bytes, Slot.Of(bytes), renew: true, withValue: false))?.Release();
        }
    }

    public Task RefreshAsync(string key, CancellationToken token = default)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled(token);
        }

        return TryRefreshLocal(bytes)
            ? Task.CompletedTask
            : ToArrayAsync(reads.ReadAsync(bytes, Slot.Of(bytes), renew: true, withValue: false, token));
    }

    public void Remove(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (!TryRemoveLocal(bytes))
        {
            WaitForTurn(bytes);
            BlockWrite(RemoveRemoteAsync(bytes, default), valueLength: 0);
        }
    }

    public Task RemoveAsync(string key, CancellationToken token = default)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled(token);
        }

        return TryRemoveLocal(bytes) ? Task.CompletedTask : RemoveRemoteAsync(bytes, token).AsTask();
    }

    public void Dispose() => _disposed = true;

    /// <summary>Checks and encodes a key.</summary>
    public byte[] Encode(string key) => Encode(key, stackalloc byte[EntryKey.MaximumBytes]).ToArray();

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>The cache is local. Removals need no tombstones, because no peer has a copy.</summary>
    private bool IsLocal => options.Cluster.Listen is null;

    /// <summary>How long a tombstone is kept.</summary>
    private RemainingTime TombstoneTime => new((long)options.Replication.TombstoneLifetime.TotalMilliseconds, 0, 0);

    private Span<byte> Encode([NotNull] string? key, Span<byte> buffer)
    {
        ArgumentNullException.ThrowIfNull(key);
        ObjectDisposedException.ThrowIf(_disposed, typeof(IDistributedCache));
        return EntryKey.Encode(key, buffer, options.Memory.MaximumKeyBytes);
    }

    /// <summary>Checks the options and the length of a new entry, and returns when it expires.</summary>
    public Expiration ExpirationOf([NotNull] DistributedCacheEntryOptions? entryOptions, long valueLength)
    {
        ArgumentNullException.ThrowIfNull(entryOptions, "options");
        if (valueLength > options.Memory.MaximumValueBytes)
        {
            throw new ArgumentException(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The value has {valueLength} bytes; at most {options.Memory.MaximumValueBytes} are allowed (Memory.MaximumValueBytes)."
                ),
                "value"
            );
        }

        var now = time.GetUtcNow();
        var hasNoExpiration = entryOptions is { AbsoluteExpiration: null, AbsoluteExpirationRelativeToNow: null, SlidingExpiration: null };
        return hasNoExpiration && options.Memory.DefaultExpiration is { } defaultExpiration
            ? Expiration.From(new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = defaultExpiration }, now)
            : Expiration.From(entryOptions, now);
    }

    private Task<byte[]?> GetAsync(ReadOnlySpan<byte> key, CancellationToken token) =>
        TryGetHere(key, out var slot, out var value)
            ? Task.FromResult(value)
            : ToArrayAsync(reads.ReadAsync(key, slot, renew: true, withValue: true, token));

    private ValueTask<bool> TryGetAsync(ReadOnlySpan<byte> key, IBufferWriter<byte> destination, CancellationToken token) =>
        TryGetHere(key, destination, out var slot, out var isHit)
            ? new(isHit)
            : TryWriteAsync(reads.ReadAsync(key, slot, renew: true, withValue: true, token), destination);

    private static async Task<byte[]?> ToArrayAsync(ValueTask<ReadReply?> read) =>
        ReadCoordinator.ToArray(await read.ConfigureAwait(false));

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private static async ValueTask<bool> TryWriteAsync(ValueTask<ReadReply?> read, IBufferWriter<byte> destination) =>
        TryWrite(await read.ConfigureAwait(false), destination);

    /// <summary>Reads after this process has written the key. See <see cref="InFlightWrites"/>.</summary>
    private async Task<byte[]?> GetAfterAsync(Task write, byte[] key, CancellationToken token)
    {
        await write.WaitAsync(token).ConfigureAwait(false);
        return await GetAsync(key, token).ConfigureAwait(false);
    }

    private async ValueTask<bool> TryGetAfterAsync(Task write, byte[] key, IBufferWriter<byte> destination, CancellationToken token)
    {
        await write.WaitAsync(token).ConfigureAwait(false);
        return await TryGetAsync(key, destination, token).ConfigureAwait(false);
    }

    private void WaitForOwnWrite(ReadOnlySpan<byte> key)
    {
        if (writes.InFlight.EndOf(key) is { } write)
        {
            BlockingWait.Wait(write, BlockingWait.Grace + options.Replication.Timeouts.LongestWrite(options.Memory.MaximumValueBytes));
        }
    }

    /// <summary>Waits for cancelled changes of the key first, so that the write itself has all of its time.</summary>
    private void WaitForTurn(ReadOnlySpan<byte> key)
    {
        if (writes.Order.MustWait(key))
        {
            var turn = writes.Order.BeginInTurnAsync(key.ToArray(), static () => Task.FromResult(true));
            BlockingWait.Wait(turn, BlockingWait.Grace + options.Replication.Timeouts.LongestWrite(options.Memory.MaximumValueBytes));
        }
    }

    /// <summary>Answers from this node's own entries, or from a near copy that is certainly up to date. False if another node must be asked.</summary>
    private bool TryGetHere(ReadOnlySpan<byte> key, out Slot slot, out byte[]? value)
    {
        var isOwn = reads.CanReadLocally(key, out slot);
        var scratch = _scratch ??= GC.AllocateUninitializedArray<byte>(ScratchBytes);
        var buffer = scratch;
        var outcome = ReadHere(key, slot, isOwn, buffer, out var length);
        while (outcome == LookupOutcome.TooSmall)
        {
            buffer = GC.AllocateUninitializedArray<byte>(length);
            outcome = ReadHere(key, slot, isOwn, buffer, out length);
        }

        value =
            outcome != LookupOutcome.Hit ? null
            : buffer != scratch && length == buffer.Length ? buffer
            : buffer.AsSpan(0, length).ToArray();
        return isOwn || value is not null;
    }

    private bool TryGetHere(ReadOnlySpan<byte> key, IBufferWriter<byte> destination, out Slot slot, out bool isHit)
    {
        var isOwn = reads.CanReadLocally(key, out slot);

        // GetSpan does not change the output. Only Advance does, after a hit.
        var outcome = ReadHere(key, slot, isOwn, destination.GetSpan(), out var length);
        while (outcome == LookupOutcome.TooSmall)
        {
            outcome = ReadHere(key, slot, isOwn, destination.GetSpan(length), out length);
        }

        isHit = outcome == LookupOutcome.Hit;
        if (isHit)
        {
            destination.Advance(length);
        }

        return isOwn || isHit;
    }

    private LookupOutcome ReadHere(ReadOnlySpan<byte> key, Slot slot, bool isOwn, Span<byte> destination, out int length) =>
        isOwn
            ? reads.ReadLocal(key, destination, renew: true, out _, out length)
            : reads.ReadNear(key, slot, destination, out _, out length, out _);

    private bool TryRefreshLocal(ReadOnlySpan<byte> key)
    {
        if (!reads.CanReadLocally(key, out _))
        {
            return false;
        }

        reads.ReadLocal(key, [], renew: true, out _, out _);
        return true;
    }

    private bool TryRemoveLocal(ReadOnlySpan<byte> key)
    {
        if (!IsLocal)
        {
            // A member that joins or returns may have a copy, so this node needs a tombstone.
            return TryWriteLocal(key, ReadOnlySequence<byte>.Empty, TombstoneTime.ToExpiration(Now), EntryFlags.Tombstone);
        }

        if (!CanWriteLocally(routingManager.Current) || writes.Order.MustWait(key))
        {
            return false;
        }

        while (store.Read(key, [], renew: false, out var info, out _) != LookupOutcome.Miss && !store.Forget(key, info.Version)) { }

        writes.Near?.Forget(key);
        writes.ReportWritten(key, true);
        return true;
    }

    /// <summary>
    /// Writes synchronously if this node is the only member. False also if another member joined during the write: it may have imported this node's entries before
    /// the new one was stored.
    /// </summary>
    public bool TryWriteLocal(ReadOnlySpan<byte> key, in ReadOnlySequence<byte> value, Expiration expiration, EntryFlags flags)
    {
        var routing = routingManager.Current;
        if (!CanWriteLocally(routing) || writes.Order.MustWait(key))
        {
            return false;
        }

        while (true)
        {
            var info = new EntryInfo(new EntryVersion(clock.Next(), routing.Origin), expiration, Now, flags);
            switch (store.Apply(key, info, value, out var held))
            {
                case ApplyOutcome.Applied:
                    writes.Near?.Forget(key);
                    writes.AddHints(routing, key, info.Version);
                    writes.ReportWritten(key, true);
                    return CanWriteLocally(routingManager.Current);
                case ApplyOutcome.TooLarge:
                    throw TooLarge(value.Length);
                case ApplyOutcome.Older when !clock.TryMerge(held.Clock):
                    throw new DistCacheUnavailableException(
                        "The write cannot be ordered: an entry of this key has a version too far in the future."
                    );
            }
        }
    }

    private bool CanWriteLocally(RoutingSnapshot routing) => routing.IsAlone && options.Replication.MinimumMembers <= 1 && !writes.HasSaved;

    /// <summary>Handles a read that no owner answered: a miss or an exception, depending on <see cref="ReplicationOptions.OnReadFailure"/>.</summary>
    public static ReadReply? Unanswered(ReplicationOptions options, string reason)
    {
        Metrics.ReadUnanswered();
        return options.OnReadFailure == OnReadFailure.Miss && !CertainRead.IsRunning
            ? null
            : throw new DistCacheUnavailableException($"The read was not answered: {reason}.");
    }

    private ValueTask SetRemoteAsync(
        ReadOnlySpan<byte> key,
        in ReadOnlySequence<byte> value,
        Expiration expiration,
        CancellationToken token
    )
    {
        var now = Now;
        return AcknowledgedAsync(
            writes.WriteAsync(key, remove: false, expiration.ToRemaining(now, now), value, token),
            isRemoval: false,
            value.Length
        );
    }

    /// <summary>
    /// Copies a large value before it is sent, because a blocked caller may time out and reuse its buffer while the value is still being sent.
    /// </summary>
    private async ValueTask SetCopiedAsync(byte[] key, ReadOnlySequence<byte> value, Expiration expiration)
    {
        var rented = ValueBufferPool.Rent((int)value.Length);
        try
        {
            value.CopyTo(rented);
            await SetRemoteAsync(key, new ReadOnlySequence<byte>(rented, 0, (int)value.Length), expiration, default).ConfigureAwait(false);
        }
        finally
        {
            ValueBufferPool.Return(rented);
        }
    }

    private ValueTask RemoveRemoteAsync(ReadOnlySpan<byte> key, CancellationToken token) =>
        AcknowledgedAsync(
            writes.WriteAsync(key, remove: true, TombstoneTime, ReadOnlySequence<byte>.Empty, token),
            isRemoval: true,
            valueLength: 0
        );

    /// <summary>Throws the exception for a write that was not acknowledged.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask AcknowledgedAsync(ValueTask<WriteReply> write, bool isRemoval, long valueLength)
    {
        var reply = await write.ConfigureAwait(false);
        var operation = isRemoval ? "remove" : "set";
        switch (reply.Outcome)
        {
            case WriteOutcome.Acknowledged:
                return;
            case WriteOutcome.TooLarge:
                throw TooLarge(valueLength);
            case WriteOutcome.TooFewMembers:
                throw new DistCacheUnavailableException(
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"The {operation} was rejected: {reply.Copies} members are reachable, {reply.NeededCopies} are required (Replication.MinimumMembers)."
                    )
                );
            case WriteOutcome.Unavailable when reply.NeededCopies == 0:
                throw new DistCacheUnavailableException($"The {operation} was rejected: this node has stopped.");
            default:
                throw new DistCacheUnavailableException(operation, reply.NeededCopies, reply.Copies, reply.Cause);
        }
    }

    public Exception TooLarge(long valueLength) =>
        options.Memory.Eviction == Eviction.None
            ? new DistCacheUnavailableException(
                "The write was rejected: the memory of a node that owns the key is full, and no entry is evicted for it (Memory.Eviction). Remove entries, raise Memory.SizeLimit or add nodes."
            )
            : new ArgumentException(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The value has {valueLength} bytes and does not fit into the memory budget of a node that owns its key. This node's budget is {options.Memory.SizeLimit} bytes (Memory.SizeLimit)."
                ),
                "value"
            );

    private static bool TryWrite(ReadReply? reply, IBufferWriter<byte> destination)
    {
        var isHit = reply?.Outcome == ReadOutcome.Hit;
        if (isHit)
        {
            ValueBufferPool.Write(reply!.Value.Span, destination);
        }

        reply?.Release();
        return isHit;
    }

    private ReadReply? BlockRead(PendingRead read)
    {
        var answer = reads.RunAsync(read, CancellationToken.None);
        if (BlockingWait.EndsSoon(answer))
        {
            return answer.GetAwaiter().GetResult();
        }

        var task = answer.AsTask();
        if (BlockingWait.Wait(task, _blockingWait.Patience) || (read.IsFollowing && BlockingWait.Wait(task, PeerLimits.TimeForLargeReply)))
        {
            return task.GetAwaiter().GetResult();
        }

        _blockingWait.LogStarved();
        return Unanswered(options.Replication, "no thread was free to complete it in time");
    }

    private void BlockWrite(ValueTask write, int valueLength)
    {
        if (BlockingWait.EndsSoon(write))
        {
            write.GetAwaiter().GetResult();
            return;
        }

        var task = write.AsTask();
        if (!BlockingWait.Wait(task, BlockingWait.Grace + options.Replication.Timeouts.LongestWrite(valueLength)))
        {
            _blockingWait.LogStarved();
            throw new DistCacheUnavailableException("The write was not acknowledged: no thread was free to complete it in time.");
        }

        task.GetAwaiter().GetResult();
    }
}
