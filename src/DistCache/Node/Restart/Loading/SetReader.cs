using DistCache.Entries;
using DistCache.Persistence;
using DistCache.Replication;
using DistCache.Storage;

namespace DistCache.Restart;

/// <summary>
/// Loads the entries of one set into the store, which may be serving. It reads the logs first, to learn what the run held in the end. Then
/// it stores only that, so no caller sees a value that a later record removes. A load that fails has stored nothing wrong. If the logs
/// have more keys than <see cref="LatestRecords"/> can hold, both steps are repeated for one range of keys after another.
/// </summary>
internal sealed class SetReader(SavedSet set, IDisk disk, EntryStore store, EntryRestorer restorer, PrefixCleaner cleaner, ulong seed)
    : IDisposable
{
    /// <summary>
    /// The share of the budget up to which entries are restored before their order of eviction is known. A full node's entries may not
    /// quite fit again, and the order of the files would evict the hottest of them.
    /// </summary>
    private const double FirstShare = 0.9;

    /// <summary>
    /// For this many keys the store's memory is prefetched before it is used. Keys lie at random places, so a load would otherwise spend
    /// much of its time waiting for one cache miss after another.
    /// </summary>
    private const int Lookahead = 16;

    /// <summary>The table for the logs' keys takes at most this part of the budget, so a larger node needs no more ranges.</summary>
    private const int PartForTable = 16;

    /// <summary>In a small budget the table may take this much, which is enough for 400,000 keys.</summary>
    private const long SmallTableBytes = 16 << 20;

    private readonly LatestRecords _latest = new(
        seed,
        Math.Min(2 * set.LogRecords * LatestRecords.BytesPerKey, Math.Max(SmallTableBytes, store.SizeLimit / PartForTable))
    );

    /// <summary>Entry records of the current block that wait for their prefetch.</summary>
    private readonly Queue<(ReadOnlyMemory<byte> Key, EntryInfo Info, ReadOnlyMemory<byte> Value)> _prefetched = new();

    /// <summary>A log may have more clears than a node can remember, and each of them must keep its entries out.</summary>
    private readonly ClearedPrefixes _cleared = new(lifetime: long.MaxValue);
    private RecencyRestorer? _recency;
    private bool _skipsRecency;
    private long _bytesRead;

    /// <summary>The position of the current Entry record in the set, and that of the first one which was left for a second pass.</summary>
    private long _position;
    private long? _postponedFrom;
    private bool _isSecondPass;

    /// <summary>The clock up to which the set's clears have aged: the present if the cluster runs, and otherwise the set's end.</summary>
    public ulong AgedUntil { get; init; } = set.End;

    public long Bytes => set.Bytes;

    public long BytesRead => Volatile.Read(ref _bytesRead);

    /// <exception cref="InvalidDataException">The files have changed since they were checked.</exception>
    public async Task ReadAsync(CancellationToken cancellationToken)
    {
        await IndexAsync(cancellationToken).ConfigureAwait(false);

        // A removed tag concerns objects on all nodes, so all must know it before any of them can get such an object from here.
        await cleaner.RestoreAsync(_cleared.Since(0).Select(clear => WithAge(clear.Clear)), cancellationToken).ConfigureAwait(false);
        _recency = store.RestoreRecency();
        try
        {
            await RestoreRangeAsync(cancellationToken).ConfigureAwait(false);
            while (_latest.TryBeginNextRange())
            {
                await IndexAsync(cancellationToken).ConfigureAwait(false);
                await RestoreRangeAsync(cancellationToken).ConfigureAwait(false);
            }
        }
        finally
        {
            _recency.Finish();
        }
    }

    public void Dispose() => _latest.Dispose();

    /// <summary>
    /// Files have no ages. Below the horizon, a clear concerns no files that can still be loaded, so its age follows from its
    /// version. A later clear gets its full lifetime again, as a tombstone does.
    /// </summary>
    private PrefixClear WithAge(PrefixClear clear) =>
        clear.Version.Clock < Math.Min(set.Horizon, AgedUntil) && !RemovedTags.IsRecord(clear.Prefix.Span)
            ? clear with
            {
                AgeMilliseconds = (long)HybridClock.ToDuration(AgedUntil - clear.Version.Clock).TotalMilliseconds,
            }
            : clear;

    private async Task IndexAsync(CancellationToken cancellationToken)
    {
        foreach (var (name, length) in set.Files)
        {
            // A snapshot has its clears before its entries, in the block after its header.
            var isLog = FileNames.Is(name, FileNames.Log);
            await ReadAsync(
                    name,
                    isLog ? length : Math.Min(length, await EndOfClearsAsync(name).ConfigureAwait(false)),
                    isLog ? Index : AddClear,
                    static _ => { },
                    pace: null,
                    cancellationToken
                )
                .ConfigureAwait(false);
        }
    }

    private async Task RestoreRangeAsync(CancellationToken cancellationToken)
    {
        (_isSecondPass, _position, _postponedFrom) = (false, 0, null);
        var share = _latest.RangeShare;
        await RestoreAllAsync(bytes => Interlocked.Add(ref _bytesRead, (long)(bytes * share)), cancellationToken).ConfigureAwait(false);
        if (_postponedFrom is not null)
        {
            _recency!.Finish();
            (_isSecondPass, _position) = (true, 0);
            await RestoreAllAsync(static _ => { }, cancellationToken).ConfigureAwait(false);
        }
    }

    private async Task RestoreAllAsync(Action<int> progress, CancellationToken cancellationToken)
    {
        Func<long, Task>? pace = store.Tier is { } tier ? tier.WaitForCapacityAsync : null;
        foreach (var (name, length) in set.Files)
        {
            _skipsRecency = _latest.HasRecency && !FileNames.Is(name, FileNames.Log);
            await ReadAsync(name, length, Restore, EndBlock, pace, cancellationToken).ConfigureAwait(false);
        }

        void EndBlock(int bytes)
        {
            RestorePrefetched(keep: 0);
            progress(bytes);
        }
    }

    private async Task<long> EndOfClearsAsync(string snapshot) =>
        (
            await FileReader
                .ReadAsync(disk, snapshot, static (_, _) => { }, static _ => { }, BlockFormat.FileHeadBytes + 1)
                .ConfigureAwait(false)
        ).Length + 1;

    private async Task ReadAsync(
        string name,
        long length,
        Action<RecordKind, ReadOnlyMemory<byte>> visit,
        Action<int> progress,
        Func<long, Task>? pace,
        CancellationToken cancellationToken
    )
    {
        var read = await FileReader.ReadAsync(disk, name, visit, Count, length, pace).ConfigureAwait(false);
        if (read.Length < length)
        {
            throw new InvalidDataException($"{name} has changed since it was checked");
        }

        void Count(int bytes)
        {
            progress(bytes);
            cancellationToken.ThrowIfCancellationRequested();
        }
    }

    private void Index(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        _latest.Add(kind, body);
        AddClear(kind, body);
    }

    private void AddClear(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        if (kind == RecordKind.Clear)
        {
            var (prefix, version) = RecordFormat.ReadKey(body);
            _cleared.Add(new PrefixClear(prefix, version));
        }
    }

    private void Restore(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        if (kind == RecordKind.Entry && RecordFormat.ReadEntry(body) is var entry && _latest.Covers(entry.Key.Span))
        {
            store.Prefetch(entry.Key.Span);
            _prefetched.Enqueue(entry);

            // A disk tier has freed capacity for this one record only.
            RestorePrefetched(keep: store.Tier is null ? Lookahead : 0);
        }
        else if (kind == RecordKind.Recency && !_skipsRecency)
        {
            RestorePrefetched(keep: 0);
            RestoreRecency(body.Span);
        }
    }

    private void RestorePrefetched(int keep)
    {
        while (_prefetched.Count > keep)
        {
            var (key, info, value) = _prefetched.Dequeue();
            if (IsDue(_position++))
            {
                Restore(key.Span, info, value);
            }
        }
    }

    /// <summary>Goes over each group of keys three times: for their buckets, for their entries, and to set their recency.</summary>
    private void RestoreRecency(ReadOnlySpan<byte> items)
    {
        while (!items.IsEmpty)
        {
            var after = items;
            for (var count = 0; count < Lookahead && !after.IsEmpty; count++)
            {
                RecordFormat.ReadRecency(ref after, out var key);
                if (_latest.Covers(key))
                {
                    store.Prefetch(key);
                }
            }

            var group = items[..^after.Length];
            for (var rest = group; !rest.IsEmpty; )
            {
                RecordFormat.ReadRecency(ref rest, out var key);
                if (_latest.Covers(key))
                {
                    _recency!.Prefetch(key);
                }
            }

            for (var rest = group; !rest.IsEmpty; )
            {
                var recency = RecordFormat.ReadRecency(ref rest, out var key);
                if (_latest.Covers(key))
                {
                    _recency!.Set(key, recency, set.End);
                }
            }

            items = after;
        }
    }

    /// <summary>Whether the Entry record at this position is restored in this pass.</summary>
    private bool IsDue(long position)
    {
        _postponedFrom ??= store.UsedBytes > FirstShare * store.SizeLimit ? position : null;
        return _isSecondPass == (position >= _postponedFrom);
    }

    private void Restore(ReadOnlySpan<byte> key, in EntryInfo info, ReadOnlyMemory<byte> value)
    {
        var (fate, lastUse) = _latest.Find(key, info.Version);
        if (fate != EntryFate.Gone && !(_cleared.TryFind(key, out var clearedAt) && info.Version < clearedAt))
        {
            var used = lastUse > info.LastAccess ? info with { LastAccess = lastUse } : info;
            restorer.Restore(key, used, value, wasEvicted: fate == EntryFate.GoneWithTombstone);
        }
    }
}
