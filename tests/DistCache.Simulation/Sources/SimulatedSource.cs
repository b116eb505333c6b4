using DistCache.Entries;
using DistCache.Simulation.Replication;
using DistCache.Sources;
using DistCache.Storage;

namespace DistCache.Simulation.Sources;

/// <summary>A database behind the cache of one process: what Hosting composes for <c>AddSourcedCache</c>. Its cache has plain entries instead of objects.</summary>
internal sealed class SimulatedSource : ISource
{
    public const string Name = "items";

    /// <summary>Of the host.</summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(30);

    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(10);

    private readonly CacheProcess _cache;
    private readonly TimeProvider _time;
    private readonly SourceWrite _write;
    private readonly Func<string, int?, CacheVersion, Task> _save;
    private readonly SourceRecovery _recovery;
    private readonly CancellationTokenSource _stopping = new();
    private int _calls;

    /// <param name="node">The node of the process.</param>
    /// <param name="cache">The process.</param>
    /// <param name="seams">What the process may touch.</param>
    /// <param name="database">The database; null if the application has not registered the source here.</param>
    /// <param name="options">How the source works.</param>
    public SimulatedSource(SimulatedNode node, CacheProcess cache, Seams seams, SimulatedDatabase? database, SourceOptions options)
    {
        var (life, records, abandoned) = (
            node.Life,
            new SimulatedRecords(cache.Engine, seams, $"{Name}:"),
            new AbandonedWrites(cache.Engine.Routing, cache.Store, cache.Clock, oldAge: TimeSpan.FromMinutes(1))
        );
        (_cache, _time, _write) = (cache, seams.Time, options.Write);
        _save = (key, value, version) => database!.WriteAsync(life, key, value, version);
        Writer = new SourceWriter(
            Name,
            records,
            records.IsAbsentAsync,
            (key, value, version, _) => _save(key, value is { } bytes ? BitConverter.ToInt32(bytes.Span) : null, version),
            (key, _) => UpdateAsync(key, null),
            () => abandoned.Self,
            options,
            seams.Time,
            seams.Logger,
            maximumAtOnce: int.MaxValue
        ); // Who waits for a place continues on the thread pool.
        _recovery = new SourceRecovery(database is null ? [] : [this], abandoned, seams.Time, seams.Logger);
        IsRegistered = database is not null;
        cache.Stopping = StopAsync;
        _ = RunAsync();
    }

    string ISource.Name => Name;

    public SourceWriter Writer { get; }

    public bool IsRegistered { get; }

    public bool IsReady => IsRegistered && _cache.HasStarted && !_stopping.IsCancellationRequested;

    /// <summary>As a call of <see cref="SourcedCache{TKey, TValue}"/>: false if it throws. A null value is removed.</summary>
    public async Task<bool> WriteAsync(string key, int? value)
    {
        _calls++;
        try
        {
            ReadOnlyMemory<byte>? bytes = value is { } number ? BitConverter.GetBytes(number) : default(ReadOnlyMemory<byte>?);
            await (
                _write == SourceWrite.Behind
                    ? Writer.WriteBehindAsync(key, bytes, CancellationToken.None)
                    : Writer.WriteThroughAsync(
                        key,
                        (version, _) => _save(key, value, version),
                        () => UpdateAsync(key, value),
                        CancellationToken.None
                    )
            );
            return true;
        }
        catch (Exception exception) when (exception is DistCacheUnavailableException or TimeoutException or InvalidOperationException)
        {
            return false;
        }
        finally
        {
            _calls--;
        }
    }

    /// <summary>Nothing waits for the database here, neither a write that this process knows of nor a record that it holds.</summary>
    public bool IsFinished
    {
        get
        {
            var (records, cursor) = (new Records(), default(ScanCursor));
            _cache.Store.Visit(_cache.Store.HeldSlots(), ref cursor, records);
            return Writer.Count == 0 && !records.AreThere;
        }
    }

    /// <summary>What the cache has of a key beside its record.</summary>
    public Task<(bool Answered, int? Value)> ReadAsync(string key) => _cache.ReadAsync(key);

    private async Task RunAsync()
    {
        while (!_cache.HasStarted)
        {
            await Task.Delay(Poll, _time);
        }

        await _recovery.RunAsync(_stopping.Token);
    }

    private async ValueTask UpdateAsync(string key, int? value)
    {
        if (!await _cache.WriteAsync(key, value))
        {
            throw new DistCacheUnavailableException("The cache was not updated.");
        }
    }

    /// <summary>As the host does it, after the last request has ended.</summary>
    private async Task StopAsync()
    {
        _stopping.Cancel();
        await WaitAsync(() => _calls == 0);
        _recovery.BeginStop();
        await WaitAsync(() => Writer.Count == 0);
    }

    private async Task WaitAsync(Func<bool> condition)
    {
        for (var began = _time.GetTimestamp(); !condition() && _time.GetElapsedTime(began) < ShutdownTimeout; )
        {
            await Task.Delay(Poll, _time);
        }
    }

    private sealed class Records : IScanVisitor
    {
        public bool AreThere { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, in EntryInfo info, StoredValue value)
        {
            AreThere |= EntryKey.IsRecord(key) && !info.IsTombstone;
            return !AreThere;
        }
    }
}
