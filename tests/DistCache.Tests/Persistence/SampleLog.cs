using System.Buffers;
using System.Text;
using DistCache.Entries;
using DistCache.Persistence;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Tests.Persistence;

/// <summary>A log and its contents as text, which tests can compare.</summary>
internal static class SampleLog
{
    public const string Cluster = "shop";

    /// <summary>What a running node says of itself and the others.</summary>
    public static (string Self, IReadOnlyCollection<string> Members) Alive() => ("a", ["a", "b-ä"]);

    public static DiskLog Create(
        IDisk disk,
        ManualTime? time = null,
        Func<IEnumerable<ReadOnlyMemory<byte>>>? snapshot = null,
        ILogger? logger = null,
        string cluster = Cluster
    ) =>
        new(
            disk,
            time ?? new ManualTime(),
            new Random(1),
            cluster,
            "Shop.Web",
            snapshot ?? (static () => []),
            logger ?? NullLogger.Instance
        );

    /// <summary>Opens a log that has finished its start.</summary>
    public static async Task<DiskLog> BeginAsync(
        IDisk disk,
        ManualTime? time = null,
        Func<IEnumerable<ReadOnlyMemory<byte>>>? snapshot = null,
        ILogger? logger = null
    )
    {
        var log = Create(disk, time, snapshot, logger);
        await log.OpenAsync();
        log.Begin(Alive);
        return log;
    }

    public static void Set(
        IEntryJournal journal,
        string key,
        string value,
        ulong clock,
        Expiration? expiration = null,
        bool isTombstone = false
    ) =>
        journal.Stored(
            Encoding.UTF8.GetBytes(key),
            new EntryInfo(
                new EntryVersion(clock, 7),
                expiration ?? Expiration.None,
                5_000,
                isTombstone ? EntryFlags.Tombstone : EntryFlags.None
            ),
            new ReadOnlySequence<byte>(Encoding.UTF8.GetBytes(value))
        );

    /// <summary>One line for each record that a new process finds; null if the files do not count.</summary>
    public static async Task<string[]?> ReadAsync(IDisk disk, ILogger? logger = null, string cluster = Cluster)
    {
        var log = Create(disk, logger: logger, cluster: cluster);
        await log.OpenAsync();
        if (log.Saved is null)
        {
            return null;
        }

        List<string> lines = [];
        await log.ReadAsync((kind, body) => lines.Add(Describe(kind, body)), static _ => { });
        return [.. lines];
    }

    private static string Describe(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        switch (kind)
        {
            case RecordKind.File:
                var file = RecordFormat.ReadFile(body);
                return $"{file.Origin} {file.Cluster} {file.Application}";
            case RecordKind.Entry:
                var entry = RecordFormat.ReadEntry(body);
                return $"{Text(entry.Key)} = {Text(entry.Value)} {entry.Info.Version} {entry.Info.Expiration.AbsoluteAt} {entry.Info.Expiration.Window} {entry.Info.LastAccess} {entry.Info.Flags}";
            case RecordKind.Use:
                var use = RecordFormat.ReadUse(body);
                return $"use {Text(use.Key)} {use.Version} {use.LastAccess}";
            case RecordKind.Forget or RecordKind.Clear:
                var forgotten = RecordFormat.ReadKey(body);
                return $"{kind} {Text(forgotten.Key)} {forgotten.Version}";
            case RecordKind.Alive:
                var alive = RecordFormat.ReadAlive(body);
                return $"alive {alive.Time} {alive.Self}: {string.Join(' ', alive.Members)}";
            default:
                return kind.ToString();
        }
    }

    private static string Text(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);
}
