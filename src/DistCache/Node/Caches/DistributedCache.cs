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
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Caches;

/// <summary>
/// The operations behind <see cref="InstrumentedCache"/>. Validates the arguments, encodes the key and turns results into exceptions. It is
/// the hot path, so it calls the engine's parts with spans instead of going through <see cref="IEntries"/>. Values are copied in both
/// directions. An asynchronous operation gives its result to the parameter <c>counted</c>, so that its caller needs no state machine of its
/// own to count it.
/// </summary>
[SkipLocalsInit] // Each call reserves stack space for the longest key, which need not be cleared.
internal sealed class DistributedCache(NodeContext context, DataPath data, IEntries entries, HotKeys hotKeys, DistCacheOptions cacheOptions)
    : IBufferDistributedCache,
        IDisposable
{
    private readonly EntryReader _reader = data.Reader;
    private readonly ReadCoordinator _reads = data.Reads;
    private readonly WriteCoordinator _writes = data.Writes;
    private readonly LoneWriter _loneWriter = data.LoneWriter;
    private readonly RoutingManager _routing = context.Routing;
    private readonly DistCacheOptions _options = cacheOptions;
    private readonly TimeProvider _time = context.Time;
    private readonly BlockingWait _blockingWait = new(context.Replication.Timeout, context.Time, context.Logger);
    private volatile bool _disposed;

    public HotKeys HotKeys => hotKeys;

    public byte[]? Get(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        WaitForOwnWrite(bytes);
        return _reader.TryGetHere(bytes, out var slot, out var value)
            ? value
            : ToArray(BlockRead(_reads.Begin(bytes, slot, renew: true, withValue: true)));
    }

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => GetAsync(key, counted: null, token);

    public Task<byte[]?> GetAsync(string key, Operation? counted, CancellationToken token)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled<byte[]?>(token);
        }

        return _writes.InFlight.EndOf(bytes) is { } write
            ? GetAfterAsync(write, bytes.ToArray(), counted, token)
            : GetAsync(bytes, counted, token);
    }

    /// <summary>A get that does not renew a sliding expiration.</summary>
    public Task<byte[]?> PeekAsync(string key) =>
        GetJudgedAsync(Encode(key), ReadMode.Get with { IsUse = false }, counted: null, CancellationToken.None);

    public bool TryGet(string key, IBufferWriter<byte> destination)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        WaitForOwnWrite(bytes);
        return _reader.TryGetHere(bytes, destination, out var slot, out var isHit)
            ? isHit
            : TryWrite(BlockRead(_reads.Begin(bytes, slot, renew: true, withValue: true)), destination);
    }

    public ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token = default) =>
        TryGetAsync(key, destination, counted: null, token);

    public ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, Operation? counted, CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return ValueTask.FromCanceled<bool>(token);
        }

        return _writes.InFlight.EndOf(bytes) is { } write
            ? TryGetAfterAsync(write, bytes.ToArray(), destination, counted, token)
            : TryGetAsync(bytes, destination, counted, token);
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
        if (!IsDone(_loneWriter.Set(bytes, value, expiration), value.Length))
        {
            WaitForTurn(bytes);
            var giveUp = new CancellationTokenSource();
            BlockWrite(
                value.Length > PeerLimits.InlineBytes
                    ? SetCopiedAsync(bytes.ToArray(), value, expiration)
                    : SetRemoteAsync(bytes, value, expiration, room: null, counted: null, giveUp.Token),
                (int)value.Length,
                giveUp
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
    ) => SetAsync(key, value, options, counted: null, token);

    public ValueTask SetAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        Operation? counted,
        CancellationToken token
    )
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        var expiration = ExpirationOf(options, value.Length);
        if (token.IsCancellationRequested)
        {
            return ValueTask.FromCanceled(token);
        }

        return IsDone(_loneWriter.SetIfRoom(bytes, value, expiration), value.Length, counted)
            ? default
            : SetWithRoomAsync(bytes, value, expiration, counted, token);
    }

    public void Refresh(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (!_reader.TryRefreshHere(bytes, out var slot))
        {
            BlockRead(_reads.Begin(bytes, slot, renew: true, withValue: false))?.Release();
        }
    }

    public Task RefreshAsync(string key, CancellationToken token = default) => RefreshAsync(key, counted: null, token);

    public Task RefreshAsync(string key, Operation? counted, CancellationToken token)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled(token);
        }

        if (!_reader.TryRefreshHere(bytes, out var slot))
        {
            return RefreshedAsync(_reads.ReadAsync(bytes, slot, renew: true, withValue: false, token), counted);
        }

        counted?.Succeeded();
        return Task.CompletedTask;
    }

    public void Remove(string key)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (!IsDone(_loneWriter.Remove(bytes), valueLength: 0))
        {
            WaitForTurn(bytes);
            var giveUp = new CancellationTokenSource();
            BlockWrite(RemoveRemoteAsync(bytes, counted: null, giveUp.Token), valueLength: 0, giveUp);
        }
    }

    public Task RemoveAsync(string key, CancellationToken token = default) => RemoveAsync(key, counted: null, token);

    public Task RemoveAsync(string key, Operation? counted, CancellationToken token)
    {
        var bytes = Encode(key, stackalloc byte[EntryKey.MaximumBytes]);
        if (token.IsCancellationRequested)
        {
            return Task.FromCanceled(token);
        }

        return IsDone(_loneWriter.Remove(bytes), valueLength: 0, counted)
            ? Task.CompletedTask
            : RemoveRemoteAsync(bytes, counted, token).AsTask();
    }

    public void Dispose() => _disposed = true;

    /// <summary>Checks and encodes a key.</summary>
    public byte[] Encode(string key) => Encode(key, stackalloc byte[EntryKey.MaximumBytes]).ToArray();

    private long Now => _time.GetUtcNow().ToUnixTimeMilliseconds();

    private Span<byte> Encode([NotNull] string? key, Span<byte> buffer)
    {
        ArgumentNullException.ThrowIfNull(key);
        ObjectDisposedException.ThrowIf(_disposed, typeof(IDistributedCache));
        return EntryKey.Encode(key, buffer, _options.Memory.MaximumKeyBytes);
    }

    /// <summary>Checks the options and the length of a new entry, and returns when it expires.</summary>
    public Expiration ExpirationOf([NotNull] DistributedCacheEntryOptions? entryOptions, long valueLength)
    {
        ArgumentNullException.ThrowIfNull(entryOptions, "options");
        if (valueLength > _options.Memory.MaximumValueBytes)
        {
            throw new ArgumentException(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The value has {valueLength} bytes; at most {_options.Memory.MaximumValueBytes} are allowed "
                        + $"(Memory.MaximumValueBytes)."
                ),
                "value"
            );
        }

        var now = _time.GetUtcNow();
        var hasNoExpiration = entryOptions is { AbsoluteExpiration: null, AbsoluteExpirationRelativeToNow: null, SlidingExpiration: null };
        return hasNoExpiration && _options.Memory.DefaultExpiration is { } defaultExpiration
            ? Expiration.From(new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = defaultExpiration }, now)
            : Expiration.From(entryOptions, now);
    }

    private Task<byte[]?> GetAsync(ReadOnlySpan<byte> key, Operation? counted, CancellationToken token)
    {
        var isAnswered = _reader.TryGetHere(key, out var slot, out var value);
        var isHit = isAnswered && value is not null;
        if (!isHit && CertainRead.OnDoubt != DoubtfulMiss.Accept)
        {
            return GetJudgedAsync(key.ToArray(), ReadMode.Get, counted, token);
        }

        if (!isAnswered)
        {
            return ToArrayAsync(_reads.ReadAsync(key, slot, renew: true, withValue: true, token), counted);
        }

        counted?.Found(isHit);
        return Task.FromResult(value);
    }

    /// <summary>Reads through the engine's entrance, where <see cref="ReadJudge"/> decides what a miss proves.</summary>
    private async Task<byte[]?> GetJudgedAsync(byte[] key, ReadMode mode, Operation? counted, CancellationToken token)
    {
        try
        {
            var read = await entries.ReadAsync(key, mode, token).ConfigureAwait(false);
            entries.ReadFailures.Apply(read.Failure);
            counted?.Found(read.IsHit);
            return read.IsHit ? read.Value.ToArray() : null;
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    private ValueTask<bool> TryGetAsync(
        ReadOnlySpan<byte> key,
        IBufferWriter<byte> destination,
        Operation? counted,
        CancellationToken token
    )
    {
        if (!_reader.TryGetHere(key, destination, out var slot, out var isHit))
        {
            return TryWriteAsync(_reads.ReadAsync(key, slot, renew: true, withValue: true, token), destination, counted);
        }

        counted?.Found(isHit);
        return new(isHit);
    }

    private async Task<byte[]?> ToArrayAsync(ValueTask<ReadReply?> read, Operation? counted)
    {
        try
        {
            var value = ToArray(Answered(await read.ConfigureAwait(false)));
            counted?.Found(value);
            return value;
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    private async Task RefreshedAsync(ValueTask<ReadReply?> read, Operation? counted)
    {
        try
        {
            Answered(await read.ConfigureAwait(false))?.Release();
            counted?.Succeeded();
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> TryWriteAsync(ValueTask<ReadReply?> read, IBufferWriter<byte> destination, Operation? counted)
    {
        try
        {
            var isHit = TryWrite(Answered(await read.ConfigureAwait(false)), destination);
            counted?.Found(isHit);
            return isHit;
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    /// <summary>Waits for this process's in-flight write of the key, then reads. See <see cref="InFlightWrites"/>.</summary>
    private async Task<byte[]?> GetAfterAsync(Task write, byte[] key, Operation? counted, CancellationToken token)
    {
        await write.WaitAsync(token).ConfigureAwait(false);
        return await GetAsync(key, counted, token).ConfigureAwait(false);
    }

    private async ValueTask<bool> TryGetAfterAsync(
        Task write,
        byte[] key,
        IBufferWriter<byte> destination,
        Operation? counted,
        CancellationToken token
    )
    {
        await write.WaitAsync(token).ConfigureAwait(false);
        return await TryGetAsync(key, destination, counted, token).ConfigureAwait(false);
    }

    private void WaitForOwnWrite(ReadOnlySpan<byte> key)
    {
        if (_writes.InFlight.EndOf(key) is { } write)
        {
            BlockingWait.Wait(write, BlockingWait.Grace + _options.Replication.Timeouts.LongestWrite(_options.Memory.MaximumValueBytes));
        }
    }

    /// <summary>Waits for cancelled changes of the key first, so that this wait does not use up the write's time-out.</summary>
    private void WaitForTurn(ReadOnlySpan<byte> key)
    {
        if (_writes.Order.MustWait(key))
        {
            var turn = _writes.Order.BeginInTurnAsync(key.ToArray(), static () => Task.FromResult(true));
            BlockingWait.Wait(turn, BlockingWait.Grace + _options.Replication.Timeouts.LongestWrite(_options.Memory.MaximumValueBytes));
        }
    }

    private bool IsDone(LoneWrite write, long valueLength, Operation? counted)
    {
        try
        {
            if (!IsDone(write, valueLength))
            {
                return false;
            }

            counted?.Succeeded();
            return true;
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    /// <summary>False if the write must go to the owners. Throws if this node is alone and cannot store it.</summary>
    private bool IsDone(LoneWrite write, long valueLength) =>
        write switch
        {
            LoneWrite.TooLarge => throw TooLarge(valueLength),
            LoneWrite.Unordered => throw new DistCacheUnavailableException(
                "The write cannot be ordered: an entry of this key has a version too far in the future."
            ),
            _ => write == LoneWrite.Stored,
        };

    /// <summary>
    /// Returns the reply. If no owner answered, throws or returns null, as <see cref="ReplicationOptions.OnReadFailure"/> says.
    /// </summary>
    private ReadReply? Answered(ReadReply? reply)
    {
        if (reply is null)
        {
            entries.ReadFailures.Apply(ReadFailure.Unanswered(_reads.WhyUnanswered));
        }

        return reply;
    }

    /// <summary>Synchronous callers do not wait for a disk tier: they would block the thread pool, on which the tier makes room.</summary>
    private ValueTask SetWithRoomAsync(
        ReadOnlySpan<byte> key,
        in ReadOnlySequence<byte> value,
        Expiration expiration,
        Operation? counted,
        CancellationToken token
    )
    {
        var room = _writes.Pressure.Claim(key, (int)value.Length);
        try
        {
            return SetRemoteAsync(key, value, expiration, room, counted, token);
        }
        catch
        {
            room?.Dispose();
            throw;
        }
    }

    private ValueTask SetRemoteAsync(
        ReadOnlySpan<byte> key,
        in ReadOnlySequence<byte> value,
        Expiration expiration,
        RoomClaim? room,
        Operation? counted,
        CancellationToken token
    )
    {
        var now = Now;
        return AcknowledgedAsync(
            _writes.WriteAsync(key, remove: false, expiration.ToRemaining(now, now), value, room, token),
            isRemoval: false,
            value.Length,
            counted,
            room
        );
    }

    /// <summary>
    /// Copies a large value before it is sent, because a blocked caller may time out and reuse its buffer while the value is still being
    /// sent.
    /// </summary>
    private async ValueTask SetCopiedAsync(byte[] key, ReadOnlySequence<byte> value, Expiration expiration)
    {
        var rented = ValueBufferPool.Rent((int)value.Length);
        try
        {
            value.CopyTo(rented);
            await SetRemoteAsync(
                    key,
                    new ReadOnlySequence<byte>(rented, 0, (int)value.Length),
                    expiration,
                    room: null,
                    counted: null,
                    default
                )
                .ConfigureAwait(false);
        }
        finally
        {
            ValueBufferPool.Return(rented);
        }
    }

    private ValueTask RemoveRemoteAsync(ReadOnlySpan<byte> key, Operation? counted, CancellationToken token) =>
        AcknowledgedAsync(
            _writes.WriteAsync(key, remove: true, _writes.TombstoneTime, ReadOnlySequence<byte>.Empty, token),
            isRemoval: true,
            valueLength: 0,
            counted
        );

    /// <summary>Throws the exception for a write that was not acknowledged.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask AcknowledgedAsync(
        ValueTask<WriteReply> write,
        bool isRemoval,
        long valueLength,
        Operation? counted,
        RoomClaim? room = null
    )
    {
        using var claim = room;
        try
        {
            ThrowUnlessAcknowledged(await write.ConfigureAwait(false), isRemoval ? "remove" : "set", valueLength);
            claim?.IsStored = true;
            counted?.Succeeded();
        }
        catch (Exception exception) when (counted is not null)
        {
            counted.Failed(exception);
            throw;
        }
    }

    private void ThrowUnlessAcknowledged(WriteReply reply, string operation, long valueLength)
    {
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
                        $"The {operation} was rejected: {reply.Copies} members are reachable, "
                            + $"{reply.NeededCopies} are required (Replication.MinimumMembers)."
                    )
                );
            case WriteOutcome.Unavailable when reply.NeededCopies == 0:
                throw new DistCacheUnavailableException($"The {operation} was rejected: this node has stopped.");
            default:
                throw new DistCacheUnavailableException(operation, reply.NeededCopies, reply.Copies, reply.Cause);
        }
    }

    public Exception TooLarge(long valueLength) =>
        _routing.Current.AdoptedRules?.RejectsWhenFull ?? (_options.Memory.Eviction == Eviction.None)
            ? new DistCacheUnavailableException(
                "The write was rejected: the memory of a node that owns the key is full, "
                    + "and no entry is evicted for it (Memory.Eviction). Remove entries, raise Memory.SizeLimit or add nodes."
            )
            : new ArgumentException(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The value has {valueLength} bytes and does not fit into the memory budget of a node that owns its key. "
                        + $"{Budget} (Memory.SizeLimit). "
                        + $"Protected entries within their share (Memory.ProtectedShare) are not evicted for it."
                ),
                "value"
            );

    private string Budget =>
        _routing.Current.IsClient ? "Raise the budget of the servers" : $"This node's budget is {_options.Memory.SizeLimit} bytes";

    /// <summary>The value of a hit. Releases the reply.</summary>
    private static byte[]? ToArray(ReadReply? reply)
    {
        var value = reply?.Outcome == ReadOutcome.Hit ? ReadCoordinator.CopyValue(reply) : null;
        reply?.Release();
        return value;
    }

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

    /// <summary>Blocks for the limit, and again for each further attempt that an overloaded cluster allows.</summary>
    private bool WaitThroughOverload(Task task, TimeSpan limit)
    {
        var calledAt = _time.GetTimestamp();
        for (var attemptedAt = calledAt; !BlockingWait.Wait(task, limit); attemptedAt = _time.GetTimestamp())
        {
            if (!context.PeerClient.Overload.AllowsAnotherAttempt(calledAt, attemptedAt))
            {
                return false;
            }
        }

        return true;
    }

    private ReadReply? BlockRead(PendingRead read)
    {
        var answer = _reads.RunAsync(read, CancellationToken.None);
        if (BlockingWait.EndsSoon(answer))
        {
            return Answered(answer.GetAwaiter().GetResult());
        }

        var task = answer.AsTask();
        if (
            WaitThroughOverload(task, _blockingWait.Patience) || (read.IsFollowing && BlockingWait.Wait(task, PeerLimits.TimeForLargeReply))
        )
        {
            return Answered(task.GetAwaiter().GetResult());
        }

        _blockingWait.LogStarved();
        entries.ReadFailures.Apply(ReadFailure.Unanswered("no thread was free to complete it in time"));
        return null;
    }

    private void BlockWrite(ValueTask write, int valueLength, CancellationTokenSource giveUp)
    {
        if (BlockingWait.EndsSoon(write))
        {
            write.GetAwaiter().GetResult();
            return;
        }

        var task = write.AsTask();
        if (!WaitThroughOverload(task, BlockingWait.Grace + _options.Replication.Timeouts.LongestWrite(valueLength)))
        {
            // The write must not try again with a new version, which could replace a write that begins after this exception.
            giveUp.Cancel();
            _blockingWait.LogStarved();
            throw new DistCacheUnavailableException("The write was not acknowledged: no thread was free to complete it in time.");
        }

        task.GetAwaiter().GetResult();
    }
}
