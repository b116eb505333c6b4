using DistCache.Diagnostics;
using DistCache.Entries;
using Microsoft.Extensions.Logging;

namespace DistCache.Persistence;

/// <summary>
/// Keeps a node's entries on disk: a log of the changes, which is synced in each round, and a snapshot from time to time, with which a new log begins. No caller waits for
/// it. After the first error it writes nothing any more and deletes its files, because they no longer tell what was removed.
/// Files of an earlier run that it has not loaded are never deleted: see <see cref="UnusedFiles"/>.
/// </summary>
/// <param name="folder">The node's folder.</param>
/// <param name="time">The system's clock.</param>
/// <param name="random">For the salt of files.</param>
/// <param name="cluster">The name of the cluster.</param>
/// <param name="application">The name of the application, for messages.</param>
/// <param name="snapshot">Returns all entries as records, some at a time. A piece is valid until the next one.</param>
/// <param name="logger">Logs what an operator must know.</param>
internal sealed class DiskLog(
    IDisk folder,
    TimeProvider time,
    Random random,
    string cluster,
    string application,
    Func<IEnumerable<ReadOnlyMemory<byte>>> snapshot,
    ILogger logger
)
{
    /// <summary>How often changes are written and synced.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>How often a node without changes writes that it is alive. With <see cref="Interval"/> this is the error of the files' age.</summary>
    private static readonly TimeSpan AliveInterval = TimeSpan.FromSeconds(4);

    /// <summary>Files that take longer to check do not count, because the whole cluster waits meanwhile.</summary>
    private static readonly TimeSpan CheckTimeout = TimeSpan.FromMinutes(5);

    private static readonly TimeSpan ClosePoll = TimeSpan.FromMilliseconds(5);

    /// <summary>A snapshot follows the last one after this time, if the log is worth it.</summary>
    private static readonly TimeSpan SnapshotInterval = TimeSpan.FromMinutes(5);

    /// <summary>A shorter log is quickly read, and needs no snapshot.</summary>
    private const long SmallLogBytes = 1 << 20;

    /// <summary>A longer log than this, and than two snapshots, is replaced at once.</summary>
    private const long LargeLogBytes = 64 << 20;

    private const string StartedEmpty = ". This node started without the entries that may be there";

    private const string DidNotRespond = "the disk did not respond while this node stopped";

    private readonly Lock _lock = new();
    private readonly TimedDisk _disk = new(folder, time, logger);
    private readonly LogBuffer _buffer = new();
    private FileWriter? _log;
    private volatile Func<(string Self, IReadOnlyCollection<string> Members)>? _alive;
    private byte[] _lastAlive = [];
    private Task _round = Task.CompletedTask;
    private Task _snapshot = Task.CompletedTask;
    private long _number;
    private long _earlierLogBytes;
    private long _snapshotBytes;
    private long _snapshotAt = time.GetTimestamp();
    private long _aliveAt;
    private long _lastWanted;
    private long _lastWritten;
    private volatile bool _isClosed;
    private volatile bool _isDiscarding;
    private string? _discardReason;
    private long _checkedBytes;
    private bool _isOpened;
    private bool _isChecked;
    private bool _hasLeftovers;

    /// <summary>Files below this number are from earlier runs and are neither loaded nor set aside; 0 if there are no such files.</summary>
    private long _unreadBelow = long.MaxValue;
    private string? _unusedFolder;

    /// <summary>The folder, for log messages.</summary>
    public string Folder => _disk.Name;

    /// <summary>Where changes are recorded.</summary>
    public IEntryJournal Buffer => _buffer;

    /// <summary>What an earlier run has left; null if there is nothing that can be read, and after <see cref="Discard"/>.</summary>
    public SavedFiles? Saved { get; private set; }

    /// <summary>Why nothing is written any more; null while all is well.</summary>
    public string? Problem { get; private set; }

    /// <summary>Says that the disk hangs, while it does.</summary>
    public string? Stall => _disk.Stall;

    /// <summary>How far <see cref="OpenAsync"/> is.</summary>
    public long CheckedBytes => Volatile.Read(ref _checkedBytes);

    /// <summary>Checks the files of an earlier run and begins a new log. Does not throw: see <see cref="Problem"/>.</summary>
    public Task OpenAsync()
    {
        _isOpened = true;
        return _round = RunForStartAsync(async () =>
        {
            var names = await _disk.OpenAsync().ConfigureAwait(false);
            _unreadBelow = _number = names.Max(SavedFiles.NumberOf) + 1 ?? 1;
            await CheckAsync(names).ConfigureAwait(false);
            _isChecked = true;

            // A node that is stopped before it has decided leaves its files as they are.
            _log = _isClosed && !_isDiscarding ? null : await CreateLogAsync(LogOrigin.Start).ConfigureAwait(false);
            _earlierLogBytes = Saved?.Bytes ?? 0;
        });
    }

    /// <summary>
    /// What an earlier run has left does not count, and a check that still runs ends. The next round sets it aside, before it writes that
    /// this node is alive: the start does not wait for the disk.
    /// </summary>
    /// <param name="reason">Is logged if there is anything to set aside.</param>
    public void Discard(string? reason = null)
    {
        lock (_lock)
        {
            (Saved, _discardReason, _isDiscarding) = (null, reason ?? _discardReason, true);
        }
    }

    /// <summary>Passes each saved record to <paramref name="visit"/>, the oldest first. Returns false after an error of the disk: see <see cref="Problem"/>.</summary>
    /// <exception cref="InvalidDataException">The files have changed since they were checked.</exception>
    public async Task<bool> ReadAsync(Action<RecordKind, ReadOnlyMemory<byte>> visit, Action<long> progress)
    {
        if (Saved is not { } saved || !await RunForStartAsync(() => saved.ReadAsync(_disk, visit, progress)).ConfigureAwait(false))
        {
            return false;
        }

        _unreadBelow = 0;
        return true;
    }

    /// <summary>This node has finished its start. From now on its files count for a later one.</summary>
    /// <param name="alive">The name of this node, and the live members with this node.</param>
    public void Begin(Func<(string Self, IReadOnlyCollection<string> Members)> alive) => (_alive, _aliveAt, Saved) = (alive, 0, null);

    /// <summary>Writes and syncs what has changed. Must not be called again before it has completed.</summary>
    public Task WriteAsync()
    {
        // The lock keeps the last round of a node that stops from beginning beside this one.
        lock (_lock)
        {
            return _isClosed ? Task.CompletedTask : _round = RunRoundAsync();
        }
    }

    /// <summary>Writes all entries as soon as possible. Completes when they are synced; then false if that failed.</summary>
    public async Task<bool> SaveAsync(CancellationToken cancellationToken)
    {
        for (
            var wanted = Interlocked.Increment(ref _lastWanted);
            Problem is null && !_isClosed && Volatile.Read(ref _lastWritten) < wanted;

        )
        {
            await Task.Delay(ClosePoll, time, CancellationToken.None).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
        }

        return Problem is null && !_isClosed;
    }

    /// <summary>Writes what has changed since the last round. Gives up after <paramref name="limit"/>, because a disk may hang.</summary>
    /// <param name="isHandedOver">Other nodes have all entries. Then only the members are kept, for which this node waits at its next start.</param>
    /// <param name="limit">The longest time that this may take.</param>
    public async Task CloseAsync(bool isHandedOver, TimeSpan limit)
    {
        if (!_isOpened || _isClosed)
        {
            // Never opened, or closed before.
            _disk.Dispose();
            return;
        }

        lock (_lock)
        {
            _isClosed = true;
        }

        // Not awaited: the loop awaits the round already, and of two continuations one moves to another thread, which the simulation does not have.
        for (var started = time.GetTimestamp(); !_round.IsCompleted || !_snapshot.IsCompleted; )
        {
            if (time.GetElapsedTime(started) > limit)
            {
                Log.PersistenceOff(logger, _disk.Name, DidNotRespond);
                return;
            }

            await Task.Delay(ClosePoll, time).ConfigureAwait(false);
        }

        try
        {
            await CloseCoreAsync(isHandedOver).WaitAsync(limit, time).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            Log.PersistenceOff(logger, _disk.Name, DidNotRespond);
        }
    }

    private async Task CloseCoreAsync(bool isHandedOver)
    {
        // There is no log if the node stopped during the check.
        if (_log is not null)
        {
            await RunAsync(() => WriteLastAsync(isHandedOver)).ConfigureAwait(false);
        }

        await DeleteLeftoversAsync().ConfigureAwait(false);
        _buffer.Close();
        _log?.Dispose();
        _disk.Dispose();
    }

    private async Task WriteLastAsync(bool isHandedOver)
    {
        await WriteRoundAsync().ConfigureAwait(false);
        if (_buffer.HasGap && !isHandedOver)
        {
            // The disk had fallen behind, so the log lacks changes.
            await RotateAsync().ConfigureAwait(false);
            await _snapshot.ConfigureAwait(false);
        }

        // A damaged last block looks as if it had been cut off. So the last one has nothing that would be missed.
        await _log!.CommitAsync([_lastAlive]).ConfigureAwait(false);
        if (isHandedOver)
        {
            _number++;
            (await CreateLogAsync(LogOrigin.Rotation).ConfigureAwait(false)).Dispose();
            await ForgetEarlierAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Sets <see cref="Saved"/>, unless the files are discarded or the node stops meanwhile.</summary>
    private async Task CheckAsync(IReadOnlyList<string> names)
    {
        var startedAt = time.GetTimestamp();
        try
        {
            var found = await FindAsync(names, bytes =>
                {
                    Interlocked.Add(ref _checkedBytes, bytes);
                    ThrowIfUnwanted();
                    if (time.GetElapsedTime(startedAt) > CheckTimeout)
                    {
                        throw new InvalidDataException($"checking them took longer than {CheckTimeout}");
                    }
                })
                .ConfigureAwait(false);
            lock (_lock)
            {
                if (found is not null)
                {
                    ThrowIfUnwanted();
                }

                (Saved, _isDiscarding) = (found, found is null);
            }
        }
        catch (OperationCanceledException)
        {
            // The files are set aside in the next round, or stay as they are if the node stops.
        }

        void ThrowIfUnwanted()
        {
            if (_isDiscarding || _isClosed)
            {
                throw new OperationCanceledException();
            }
        }
    }

    private async Task SetAsideUnreadAsync()
    {
        if (_unreadBelow > 0)
        {
            _unusedFolder ??= UnusedFiles.SubFolderFor(time.GetUtcNow(), _number);
            var reason = _discardReason ?? Problem ?? "they are damaged or incomplete";
            await UnusedFiles.SetAsideAsync(_disk, _unreadBelow, _unusedFolder, reason, logger).ConfigureAwait(false);
            _unreadBelow = 0;
        }
    }

    private async Task<SavedFiles?> FindAsync(IReadOnlyList<string> names, Action<int> progress)
    {
        try
        {
            return await SavedFiles.FindAsync(_disk, names, cluster, progress).ConfigureAwait(false);
        }
        catch (Exception exception) when (exception is InvalidDataException or ArgumentException or IndexOutOfRangeException)
        {
            Log.SavedEntriesDamaged(logger, _disk.Name, exception.Message);
            return null;
        }
    }

    /// <summary>An empty snapshot takes the place of the earlier files, so that they do not count either if their deletion is lost.</summary>
    private async Task ForgetEarlierAsync()
    {
        _earlierLogBytes = 0;
        await SetAsideUnreadAsync().ConfigureAwait(false);
        await WriteSnapshotAsync(_number, [], isNeeded: true).ConfigureAwait(false);
        _isDiscarding = false;
    }

    private Task RunRoundAsync() => Problem is null ? RunAsync(WriteRoundAsync) : DeleteLeftoversAsync();

    private async Task<bool> RunForStartAsync(Func<Task> work)
    {
        _disk.IsStartWaiting = true;
        try
        {
            return await RunAsync(work, StartedEmpty).ConfigureAwait(false);
        }
        finally
        {
            _disk.IsStartWaiting = false;
        }
    }

    /// <summary>Does nothing after the first error, and ends the writing at one. True if the work was done.</summary>
    private async Task<bool> RunAsync(Func<Task> work, string consequence = "")
    {
        try
        {
            var isOn = Problem is null;
            await (isOn ? work() : Task.CompletedTask).ConfigureAwait(false);
            return isOn;
        }
        catch (Exception exception) when (IsOfDisk(exception))
        {
            TurnOff(exception, consequence);
            return false;
        }
    }

    private async Task WriteRoundAsync()
    {
        if (_isDiscarding)
        {
            await ForgetEarlierAsync().ConfigureAwait(false);
        }

        if (_snapshot.IsCompleted)
        {
            await _snapshot.ConfigureAwait(false);
            if (!_isClosed && _alive is not null && (_buffer.HasGap || IsSnapshotDue()))
            {
                await RotateAsync().ConfigureAwait(false);
            }
        }

        await FlushAsync().ConfigureAwait(false);
    }

    private bool IsSnapshotDue()
    {
        var logBytes = _earlierLogBytes + _log!.Length;
        return Volatile.Read(ref _lastWanted) > Volatile.Read(ref _lastWritten)
            || logBytes > LargeLogBytes + (2 * _snapshotBytes)
            || (logBytes > SmallLogBytes + (_snapshotBytes / 2) && time.GetElapsedTime(_snapshotAt) > SnapshotInterval);
    }

    /// <summary>Begins a new log, and with it a snapshot.</summary>
    private async Task RotateAsync()
    {
        var wanted = Volatile.Read(ref _lastWanted);
        await FlushAsync().ConfigureAwait(false);

        // Asked after the flush: what it could not write is missing in the old log.
        var hasGap = _buffer.HasGap;
        _number++;
        var next = await CreateLogAsync(hasGap ? LogOrigin.Gap : LogOrigin.Rotation).ConfigureAwait(false);
        _log!.Dispose();
        (_log, _earlierLogBytes, _snapshotAt) = (next, 0, time.GetTimestamp());
        if (hasGap)
        {
            _buffer.EndGap();
        }

        _snapshot = WriteSnapshotAsync(_number, snapshot(), isNeeded: hasGap, wanted);
    }

    /// <param name="number">The number of its file.</param>
    /// <param name="pieces">The records.</param>
    /// <param name="isNeeded">The logs lack changes, so it is finished even if the node stops.</param>
    /// <param name="wanted">The last call of <see cref="SaveAsync"/> for which it counts.</param>
    private async Task WriteSnapshotAsync(long number, IEnumerable<ReadOnlyMemory<byte>> pieces, bool isNeeded, long wanted = 0)
    {
        using (
            var file = await CreateAsync(SavedFiles.SnapshotName(number), RecordFormat.File(LogOrigin.Rotation, cluster, application))
                .ConfigureAwait(false)
        )
        {
            var length = 0L;
            foreach (var records in pieces)
            {
                if (_isClosed && !isNeeded)
                {
                    // The log has everything: the next start reads that, and the snapshot before it.
                    return;
                }

                await file.AppendAsync([records]).ConfigureAwait(false);
                length += records.Length;
            }

            await file.CommitAsync([RecordFormat.End(length)]).ConfigureAwait(false);
            _snapshotBytes = file.Length;
        }

        await SavedFiles.DeleteBeforeAsync(_disk, number).ConfigureAwait(false);
        Volatile.Write(ref _lastWritten, Math.Max(_lastWritten, wanted));
    }

    private async Task FlushAsync()
    {
        // Before the changes are taken: the log has all that happened until then.
        var now = time.GetUtcNow().ToUnixTimeMilliseconds();
        if (_buffer.Take() is not { } changes)
        {
            return;
        }

        // In this order: files are discarded before this node says that it is alive.
        var records = changes;
        if (_alive is { } alive && !_isDiscarding && (changes.Count > 0 || _aliveAt == 0 || time.GetElapsedTime(_aliveAt) > AliveInterval))
        {
            var (self, members) = alive();
            _lastAlive = RecordFormat.Alive(now, self, members);
            records = [.. changes, _lastAlive];
            _aliveAt = time.GetTimestamp();
        }

        await _log!.CommitAsync(records).ConfigureAwait(false);
        _buffer.Return(changes);
    }

    /// <summary>Begins with the last time and members, because the logs before this one may be deleted before the next round.</summary>
    private ValueTask<FileWriter> CreateLogAsync(LogOrigin origin) =>
        CreateAsync(SavedFiles.LogName(_number), [.. RecordFormat.File(origin, cluster, application), .. _lastAlive]);

    private ValueTask<FileWriter> CreateAsync(string name, byte[] first) =>
        FileWriter.CreateAsync(_disk, name, (uint)random.NextInt64(uint.MaxValue), first);

    private void TurnOff(Exception exception, string consequence)
    {
        // A round may fail beside the start.
        lock (_lock)
        {
            if (Problem is not null)
            {
                return;
            }

            Problem = exception.Message.TrimEnd('.') + consequence;
        }

        Saved = null;
        _buffer.Close();
        _log?.Dispose();
        _hasLeftovers = exception is not FolderTakenException;
        Log.PersistenceOff(logger, _disk.Name, Problem);
    }

    /// <summary>The files would bring back what is removed from now on. So each round tries to set them aside or delete them.</summary>
    private async Task DeleteLeftoversAsync()
    {
        try
        {
            if (_hasLeftovers)
            {
                if (!_isChecked)
                {
                    await FindAsync(await _disk.OpenAsync().ConfigureAwait(false), static _ => { }).ConfigureAwait(false);
                    _isChecked = true;
                }

                await SetAsideUnreadAsync().ConfigureAwait(false);
                await SavedFiles.DeleteBeforeAsync(_disk, long.MaxValue).ConfigureAwait(false);
                _hasLeftovers = false;
            }
        }
        catch (FolderTakenException)
        {
            // The disk failed at the start, before this node saw that they are another cluster's.
            _hasLeftovers = false;
        }
        catch (Exception exception) when (IsOfDisk(exception))
        {
            // The health check shows the first error.
        }
    }

    private static bool IsOfDisk(Exception exception) => exception is IOException or UnauthorizedAccessException or NotSupportedException;
}
