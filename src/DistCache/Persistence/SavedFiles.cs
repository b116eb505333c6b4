using System.Globalization;
using DistCache.Entries;

namespace DistCache.Persistence;

/// <summary>What the files of an earlier run hold: the newest complete snapshot, and the logs from its start on.</summary>
/// <param name="Self">The name that the node had.</param>
/// <param name="Members">The members that were last known to be alive, including this node.</param>
/// <param name="EndsAt">When the node wrote its last Alive record, in milliseconds since 1970 by its own clock.</param>
/// <param name="Files">The files, in the order in which they are read, each with the length that can be read.</param>
/// <param name="LastUses">The last use of entries with a sliding expiration, by <see cref="EntryDigest"/>.</param>
internal sealed record SavedFiles(
    string Self,
    IReadOnlyList<string> Members,
    long EndsAt,
    IReadOnlyList<(string Name, long Length)> Files,
    IReadOnlyDictionary<ulong, long> LastUses
)
{
    private const string LogSuffix = ".log";
    private const string SnapshotSuffix = ".snapshot";
    private const int Digits = 10;

    public long Bytes => Files.Sum(static file => file.Length);

    public static string LogName(long number) => number.ToString("D10", CultureInfo.InvariantCulture) + LogSuffix;

    public static string SnapshotName(long number) => number.ToString("D10", CultureInfo.InvariantCulture) + SnapshotSuffix;

    /// <summary>The number in the name of a log or snapshot file; null for any other file.</summary>
    public static long? NumberOf(string name) => NumberOf(name, LogSuffix) ?? NumberOf(name, SnapshotSuffix);

    /// <summary>Checks the files of a folder. Returns null if no earlier run has left files that could be loaded.</summary>
    /// <remarks>
    /// <paramref name="progress"/> receives the size of each block, once the file is known to belong to this cluster. The callback may
    /// throw to cancel the check.
    /// </remarks>
    /// <exception cref="InvalidDataException">The files are damaged, or this release cannot read them.</exception>
    /// <exception cref="FolderTakenException">The files belong to another cluster.</exception>
    public static async Task<SavedFiles?> FindAsync(IDisk disk, IReadOnlyList<string> names, string cluster, Action<int> progress)
    {
        var scan = new FileScan(disk, cluster, progress);
        var snapshots = Numbers(names, SnapshotSuffix);
        long? first = null;
        for (var i = snapshots.Length - 1; i >= 0 && first is null; i--)
        {
            first = await scan.IsCompleteAsync(SnapshotName(snapshots[i])).ConfigureAwait(false) ? snapshots[i] : null;
        }

        var logs = Numbers(names, LogSuffix);
        if (first is null)
        {
            // A node that was killed right after its first start had nothing worth keeping.
            return snapshots.Length + logs.Length <= 1
                ? null
                : throw new InvalidDataException("the only snapshot is damaged or was not finished");
        }

        logs = [.. logs.Where(number => number >= first)];
        for (var i = 0; i < logs.Length; i++)
        {
            if (logs[i] != first + i)
            {
                throw new InvalidDataException($"{LogName(first.Value + i)} is missing");
            }

            await scan.AddLogAsync(LogName(logs[i]), isFirst: i == 0).ConfigureAwait(false);
        }

        return scan.ToSaved(SnapshotName(first.Value));
    }

    /// <summary>Passes each record to <paramref name="visit"/>, the oldest first. The memory is valid during the call.</summary>
    public async Task ReadAsync(IDisk disk, Action<RecordKind, ReadOnlyMemory<byte>> visit, Action<long> progress)
    {
        var done = 0L;
        foreach (var (name, length) in Files)
        {
            var read = await FileReader.ReadAsync(disk, name, visit, bytes => progress(done += bytes), length).ConfigureAwait(false);
            if (read.Length < length)
            {
                throw new InvalidDataException($"{name} has changed since it was checked");
            }
        }
    }

    /// <summary>
    /// Lists the files with lower numbers in the order in which they must be removed. Snapshots come first, because a snapshot that is left
    /// without its logs would restore an older state.
    /// </summary>
    public static async Task<string[]> ListBeforeAsync(IDisk disk, long number) =>
        [
            .. (await disk.OpenAsync().ConfigureAwait(false))
                .Where(name => NumberOf(name) < number)
                .OrderByDescending(static name => name.EndsWith(SnapshotSuffix, StringComparison.Ordinal))
                .ThenBy(static name => name),
        ];

    public static async Task DeleteBeforeAsync(IDisk disk, long number)
    {
        foreach (var name in await ListBeforeAsync(disk, number).ConfigureAwait(false))
        {
            await disk.DeleteAsync(name).ConfigureAwait(false);
        }
    }

    /// <summary>Accepts only the exact names that this class generates, because other programs have .log files too.</summary>
    private static long? NumberOf(string name, string suffix) =>
        name.Length == Digits + suffix.Length
        && name.EndsWith(suffix, StringComparison.Ordinal)
        && long.TryParse(name.AsSpan(0, name.Length - suffix.Length), NumberStyles.None, CultureInfo.InvariantCulture, out var number)
            ? number
            : null;

    private static long[] Numbers(IReadOnlyList<string> names, string suffix) =>
        [.. names.Select(name => NumberOf(name, suffix)).OfType<long>().Order()];

    /// <summary>Reads the files once to check them, and collects what must be known before any entry is loaded.</summary>
    private sealed class FileScan(IDisk disk, string cluster, Action<int> progress)
    {
        /// <summary>
        /// Limits the number of entries whose last use is collected. Further Use records are ignored, so their entries may expire early.
        /// </summary>
        private const int MaximumUses = 4_000_000;

        private readonly List<(string Name, long Length)> _logs = [];
        private readonly Dictionary<ulong, long> _lastUses = [];
        private (long Time, string Self, IReadOnlyList<string> Members)? _alive;
        private (string Name, FileEnd End)? _last;
        private long _snapshotLength;

        public async Task<bool> IsCompleteAsync(string name)
        {
            var last = default(RecordKind);
            (_snapshotLength, var end) = await ReadAsync(name, (kind, _) => last = kind).ConfigureAwait(false);
            return last == RecordKind.End && end == FileEnd.Whole;
        }

        public async Task AddLogAsync(string name, bool isFirst)
        {
            LogOrigin? origin = null;
            var (length, end) = await ReadAsync(name, (kind, body) =>
                {
                    switch (kind)
                    {
                        case RecordKind.File:
                            origin = RecordFormat.ReadFile(body).Origin;
                            break;
                        case RecordKind.Alive:
                            _alive = RecordFormat.ReadAlive(body);
                            break;
                        case RecordKind.Use when _lastUses.Count < MaximumUses:
                            var (key, version, lastAccess) = RecordFormat.ReadUse(body);
                            var digest = EntryDigest.Of(key.Span, version, isTombstone: false);
                            _lastUses[digest] = Math.Max(lastAccess, _lastUses.GetValueOrDefault(digest));
                            break;
                    }
                })
                .ConfigureAwait(false);

            if (end == FileEnd.Damaged)
            {
                throw new InvalidDataException($"{name} is damaged at byte {length}");
            }

            // A log's first record is synced before anything else is written to the log, so a log without that record is the last log of
            // its run.
            if (_last is { End: FileEnd.CutOff } cut && origin is not (LogOrigin.Start or null))
            {
                throw new InvalidDataException($"{cut.Name} is cut off, although it was complete when {name} was begun");
            }

            if (!isFirst && origin == LogOrigin.Gap)
            {
                throw new InvalidDataException("the disk had fallen behind, and there is no complete snapshot since");
            }

            _last = (name, end);
            _logs.Add((name, length));
        }

        public SavedFiles? ToSaved(string snapshot) =>
            _alive is { } alive
                ? new SavedFiles(alive.Self, alive.Members, alive.Time, [(snapshot, _snapshotLength), .. _logs], _lastUses)
                : null;

        private Task<(long Length, FileEnd End)> ReadAsync(string name, Action<RecordKind, ReadOnlyMemory<byte>> visit)
        {
            return FileReader.ReadAsync(disk, name, VisitOwn, progress);

            void VisitOwn(RecordKind kind, ReadOnlyMemory<byte> body)
            {
                if (kind == RecordKind.File && RecordFormat.ReadFile(body) is var file && file.Cluster != cluster)
                {
                    throw new FolderTakenException($"{name} belongs to the cluster {file.Cluster} of the application {file.Application}");
                }

                visit(kind, body);
            }
        }
    }
}

/// <summary>The folder belongs to another node or cluster. Its files are left alone.</summary>
internal sealed class FolderTakenException(string message, Exception? inner = null) : IOException(message, inner);
