using System.Globalization;
using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Persistence;

/// <summary>
/// Moves the files of an earlier run that a node has not loaded to a sub-folder. They stay there until an operator deletes them.
/// </summary>
internal static class UnusedFiles
{
    private const string Folder = "unused";

    /// <summary>Names a sub-folder that no other start uses, after the time of the start and the number of its first log.</summary>
    public static string SubFolderFor(DateTimeOffset start, long number) =>
        Path.Combine(Folder, string.Create(CultureInfo.InvariantCulture, $"{start.UtcDateTime:yyyyMMdd-HHmmss}-{number}"));

    /// <summary>
    /// Moves the files with lower numbers than <paramref name="number"/>. If none of the files has entries, as after a hand-over, nothing
    /// is moved.
    /// </summary>
    public static async Task SetAsideAsync(IDisk disk, long number, string subFolder, string reason, ILogger logger)
    {
        var names = await SavedFiles.ListBeforeAsync(disk, number).ConfigureAwait(false);
        if (!await MayHaveEntriesAsync(disk, names).ConfigureAwait(false))
        {
            return;
        }

        var bytes = 0L;
        foreach (var name in names)
        {
            using (var file = await disk.ReadAsync(name).ConfigureAwait(false))
            {
                bytes += file.Length;
            }

            await disk.MoveAsync(name, subFolder).ConfigureAwait(false);
        }

        Log.SavedEntriesDiscarded(logger, disk.Name, reason, bytes, Path.Combine(disk.Name, subFolder));
    }

    /// <summary>
    /// Returns false only if every file was read to its end and has no record about an entry. Reading stops at the first such record.
    /// </summary>
    private static async Task<bool> MayHaveEntriesAsync(IDisk disk, IEnumerable<string> names)
    {
        try
        {
            foreach (var name in names)
            {
                var (_, end) = await FileReader.ReadAsync(disk, name, ThrowUnlessBookkeeping, static _ => { }).ConfigureAwait(false);
                if (end != FileEnd.Whole)
                {
                    return true;
                }
            }

            return false;
        }
        catch (Exception exception) when (exception is InvalidDataException or ArgumentException or IndexOutOfRangeException)
        {
            return true;
        }
    }

    private static void ThrowUnlessBookkeeping(RecordKind kind, ReadOnlyMemory<byte> body)
    {
        if (kind is not (RecordKind.File or RecordKind.Alive or RecordKind.End))
        {
            throw new InvalidDataException("The file has entries.");
        }
    }
}
