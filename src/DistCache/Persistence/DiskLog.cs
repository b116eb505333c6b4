using DistCache.Diagnostics;
using DistCache.Entries;
using Microsoft.Extensions.Logging;

namespace DistCache.Persistence;

/// <summary>
/// Keeps a node's entries on disk, as a log of records and an occasional snapshot. The log is synced in each round (every second), and each
/// snapshot starts a new log. Writes to the cache never wait for the disk. After the first disk error, this class stops writing and deletes
/// its files, because they would miss later removals.
/// Files of an earlier run that were not loaded are never deleted: see <see cref="UnusedFiles"/>.
/// </summary>
/// <param name="folder">The node's folder.</param>
/// <param name="time">The system's clock.</param>
/// <param name="random">For the salt of files.</param>
/// <param name="cluster">The name of the cluster.</param>
/// <param name="application">The name of the application, for messages.</param>
/// <param name="snapshot">Returns all entries as records, in batches. A batch is valid until the next batch is requested.</param>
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
    /// <summary>How often buffered records are written and synced.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// How often an idle node writes an Alive record. This time plus <see cref="Interval"/> bounds the error in the age of the files.
    /// </summary>
    private static readonly TimeSpan AliveInterval = TimeSpan.FromSeconds(4);

    /// <summary>Files that take longer than this to check are not loaded, because the whole cluster waits for the check.</summary>
    private static readonly TimeSpan CheckTimeout = TimeSpan.FromMinutes(5);

    private static readonly TimeSpan ClosePoll = TimeSpan.FromMilliseconds(5);

    /// <summary>The time between two snapshots, provided that the log has grown enough to justify one.</summary>
    private static readonly TimeSpan SnapshotInterval = TimeSpan.FromMinutes(5);

    /// <summary>A log below this size, plus half the last snapshot, is quick to read and needs no new snapshot.</summary>
    private const long SmallLogBytes = 1 << 20;

    /// <summary>A log above this size, plus twice the last snapshot, triggers a new snapshot at once.</summary>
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

    /// <summary>
    /// Files below this number are from earlier runs and were neither loaded nor set aside; 0 if there are no such files.
    /// </summary>
    private long _unreadBelow = long.MaxValue;
    private string? _unusedFolder;

    /// <summary>The folder, for log messages.</summary>
    public string Folder => _disk.Name;

    /// <summary>The journal to which the store reports its modifications.</summary>
    public IEntryJournal Buffer => _buffer;

    /// <summary>The files that an earlier run has left; null if none can be read, and after <see cref="Discard"/>.</summary>
    public SavedFiles? Saved { get; private set; }

    /// <summary>The error that turned persistence off; null while persistence works.</summary>
    public string? Problem { get; private set; }

    /// <summary>A message while the disk hangs; otherwise null.</summary>
    public string? Stall => _disk.Stall;

    /// <summary>The number of bytes that <see cref="OpenAsync"/> has checked so far.</summary>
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

            // A node that is stopped before it has decided whether to load its files leaves them as they are.
            _log = _isClosed && !_isDiscarding ? null : await CreateLogAsync(LogOrigin.Start).ConfigureAwait(false);
            _earlierLogBytes = Saved?.Bytes ?? 0;
        });
    }

    /// <summary>
    /// Decides that the files of an earlier run are not loaded, and cancels their check if it is still running. The start does not wait for
    /// the disk: the next round sets the files aside, before it writes an Alive record.
    /// </summary>
    /// <param name="reason">Is logged if there are files to set aside.</param>
    public void Discard(string? reason = null)
    {
        lock (_lock)
        {
            (Saved, _discardReason, _isDiscarding) = (null, reason ?? _discardReason, true);
        }
    }

    /// <summary>
    /// Passes each saved record to <paramref name="visit"/>, oldest first. Returns false if there are no saved files, or after a disk
    /// error: see <see cref="Problem"/>.
    /// </summary>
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

    /// <summary>Marks the end of this node's start. From now on Alive records are written, so a later start can load the files.</summary>
    /// <param name="alive">Returns the name of this node, and the live members including this node.</param>
    public void Begin(Func<(string Self, IReadOnlyCollection<string> Members)> alive) => (_alive, _aliveAt, Saved) = (alive, 0, null);

    /// <summary>Runs one round: writes and syncs the buffered records. Must not be called again before the round has completed.</summary>
    public Task WriteAsync()
    {
        // The lock keeps this round from running concurrently with the last round of a node that is stopping.
        lock (_lock)
        {
            return _isClosed ? Task.CompletedTask : _round = RunRoundAsync();
        }
    }

    /// <summary>
    /// Writes a snapshot as soon as possible, and completes when it is synced. Returns false if the disk failed or the log was closed.
    /// </summary>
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

    /// <summary>
    /// Writes the records since the last round, and closes the log. Gives up after <paramref name="limit"/>, because a disk may hang.
    /// </summary>
    /// <param name="isHandedOver">
    /// Whether other nodes have taken over all entries. Then only the list of members is kept; this node waits for these members at its
    /// next start.
    /// </param>
    /// <param name="limit">The time-out for the running round, and again for the last write.</param>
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

        // Poll instead of awaiting the round. The write loop already awaits it, and with two continuations one would run on another thread,
        // which the single-threaded simulation does not have.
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
            // The disk fell behind and the log lacks records, so write a snapshot.
            await RotateAsync().ConfigureAwait(false);
            await _snapshot.ConfigureAwait(false);
        }

        // A reader cannot tell a damaged last block from a truncated one, and ignores it. So end the log with a block whose loss does not
        // matter.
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

    /// <summary>
    /// Supersedes the earlier files with an empty snapshot, so that they are not loaded even if a crash undoes their deletion.
    /// </summary>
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

    /// <summary>Runs the work unless persistence is off. A disk error turns persistence off. Returns true if the work was done.</summary>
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

        // Check for a gap after the flush: the records that the flush could not write are missing from the old log.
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

    /// <param name="number">The number of the snapshot's file.</param>
    /// <param name="pieces">The records.</param>
    /// <param name="isNeeded">Whether the logs lack records. The snapshot is then finished even if the node stops.</param>
    /// <param name="wanted">The number of the last call of <see cref="SaveAsync"/> that this snapshot satisfies.</param>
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
                    // The logs are complete, so the next start can read the previous snapshot and the logs instead.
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
        // Read the time before taking the records, so that the log contains everything that happened up to this time.
        var now = time.GetUtcNow().ToUnixTimeMilliseconds();
        if (_buffer.Take() is not { } changes)
        {
            return;
        }

        // Write no Alive record while earlier files are still to be discarded: the record would make these files look recent.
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

    /// <summary>
    /// Creates a log that begins with the last Alive record, because the earlier logs may be deleted before the next round.
    /// </summary>
    private ValueTask<FileWriter> CreateLogAsync(LogOrigin origin) =>
        CreateAsync(SavedFiles.LogName(_number), [.. RecordFormat.File(origin, cluster, application), .. _lastAlive]);

    private ValueTask<FileWriter> CreateAsync(string name, byte[] first) =>
        FileWriter.CreateAsync(_disk, name, (uint)random.NextInt64(uint.MaxValue), first);

    private void TurnOff(Exception exception, string consequence)
    {
        // A round and the start can fail concurrently. Only the first error counts.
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

    /// <summary>
    /// After a disk error the files are out of date, and loading them would bring back removed entries. So each round tries to set them
    /// aside or delete them.
    /// </summary>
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
            // The files belong to another node or cluster, so leave them. The disk failed at the start before this node could see that.
            _hasLeftovers = false;
        }
        catch (Exception exception) when (IsOfDisk(exception))
        {
            // The health check shows the first error.
        }
    }

    private static bool IsOfDisk(Exception exception) => exception is IOException or UnauthorizedAccessException or NotSupportedException;
}
