using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 800 on: persistence.
internal static partial class Log
{
    [LoggerMessage(800, LogLevel.Debug, "Reading the entries in {Folder}: {Bytes} bytes, written until {Age} ago.")]
    public static partial void ReadingSavedEntries(ILogger logger, string folder, long bytes, TimeSpan age);

    [LoggerMessage(801, LogLevel.Information, "Read {Count} entries from {Folder} in {Milliseconds:F0} ms.")]
    public static partial void SavedEntriesRead(ILogger logger, long count, string folder, double milliseconds);

    [LoggerMessage(
        802,
        LogLevel.Warning,
        "This node has not loaded the entries in {Folder}: {Reason}. The files ({Bytes} bytes) were moved to {UnusedFolder}. "
            + "If the cluster has its entries, delete that folder. To load files that are not damaged, stop this node, move them back, "
            + "and start it once with Persistence.OnMissingMembers set to Load. Entries that were removed since may then return."
    )]
    public static partial void SavedEntriesSetAside(ILogger logger, string folder, string reason, long bytes, string unusedFolder);

    [LoggerMessage(803, LogLevel.Warning, "Files in {Folder} cannot be used: {Reason}. This node sets them aside.")]
    public static partial void SavedEntriesDamaged(ILogger logger, string folder, string reason);

    [LoggerMessage(
        804,
        LogLevel.Error,
        "Entries are not written to {Folder}: {Reason}. The cache goes on, and this node keeps trying to use the folder."
    )]
    public static partial void DiskFailed(ILogger logger, string folder, string reason);

    [LoggerMessage(
        805,
        LogLevel.Warning,
        "Persistence.Folder is not set on {Members}. Set it there too, "
            + "or a restart of the whole cluster may lose the entries that this node saves."
    )]
    public static partial void MembersWithoutFolder(ILogger logger, string members);

    [LoggerMessage(806, LogLevel.Information, "This node is still starting: it {Progress}.")]
    public static partial void StartProgress(ILogger logger, string progress);

    [LoggerMessage(
        807,
        LogLevel.Warning,
        "The disk of {Folder} has not responded for {Seconds:F0} s. "
            + "The cache goes on, but this node saves no changes until the disk responds."
    )]
    public static partial void DiskStalled(ILogger logger, string folder, double seconds);

    [LoggerMessage(808, LogLevel.Information, "The disk of {Folder} responds again.")]
    public static partial void DiskResponds(ILogger logger, string folder);

    [LoggerMessage(809, LogLevel.Information, "Entries are written to {Folder} again.")]
    public static partial void DiskRecovered(ILogger logger, string folder);

    [LoggerMessage(
        810,
        LogLevel.Warning,
        "{Wait} The node serves without them, and sets them aside if missing members stay away for {Minutes} minutes. "
            + "Start those members: they may have the only copies of entries. If they will not come back, restart this node once with "
            + "Persistence.OnMissingMembers set to Load."
    )]
    public static partial void SavedEntriesWait(ILogger logger, string wait, int minutes);

    [LoggerMessage(
        811,
        LogLevel.Warning,
        "Persistence.OnMissingMembers is Load, so this node loads its files without waiting for other members. Removed or overwritten "
            + "entries may return. Remove the setting when the entries are restored."
    )]
    public static partial void LoadsWithoutWaiting(ILogger logger);

    [LoggerMessage(
        812,
        LogLevel.Warning,
        "The files in {Folder} end {Lead} after the time of this machine's clock. Correct the clock: saved entries live that much longer, "
            + "and files that are more than {Hours} hours ahead are not loaded until then."
    )]
    public static partial void ClockBehindFiles(ILogger logger, string folder, TimeSpan lead, double hours);

    [LoggerMessage(
        813,
        LogLevel.Warning,
        "The file system of {Folder} does not enforce locks, so a second node that uses this folder would not be noticed and would damage "
            + "its files. Make sure that each node has a folder of its own."
    )]
    public static partial void FolderNotLocked(ILogger logger, string folder);

    [LoggerMessage(
        814,
        LogLevel.Warning,
        "The persistence folders of this node and of {Member} are copies of one folder. From now on they count as two. "
            + "Give a new node an empty folder: the others may be waiting for the files that the copy has replaced."
    )]
    public static partial void FolderCopied(ILogger logger, NodeName member);

    [LoggerMessage(815, LogLevel.Warning, "{Setting} has no effect: {Reason}.")]
    public static partial void PersistenceSettingUnused(ILogger logger, string setting, string reason);

    [LoggerMessage(
        816,
        LogLevel.Warning,
        "A file in {Folder} could not be read, moved or deleted: {Reason}. Check its owner and permissions."
    )]
    public static partial void FileLeftAlone(ILogger logger, string folder, string reason);

    [LoggerMessage(
        817,
        LogLevel.Error,
        "The entries in {Folder} could not be loaded: {Reason}. The files are kept, and this node tries again in {Seconds:F0} s. "
            + "To do without these entries, stop this node and move the files away."
    )]
    public static partial void LoadFailed(ILogger logger, string folder, string reason, double seconds, Exception exception);

    [LoggerMessage(
        818,
        LogLevel.Warning,
        "{Count} of the entries in {Folder} found no room, so their files are kept. To get these entries back, mend the disk tier or "
            + "raise Memory.SizeLimit or DiskTier.SizeLimit, and restart this node. "
            + "After at most {Minutes} minutes the files are set aside."
    )]
    public static partial void SavedEntriesKept(ILogger logger, long count, string folder, int minutes);
}
