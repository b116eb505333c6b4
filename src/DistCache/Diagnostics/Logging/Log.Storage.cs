using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 400 on: storage.
internal static partial class Log
{
    [LoggerMessage(
        400,
        LogLevel.Warning,
        "{Count} tombstones were dropped early, because they took more than a tenth ({Bytes} bytes) of the memory budget. "
            + "A node that was away may bring removed or expired entries back. Raise Memory.SizeLimit."
    )]
    public static partial void TombstonesDropped(ILogger logger, long count, long bytes);

    [LoggerMessage(
        401,
        LogLevel.Warning,
        "{Count} entries were evicted before they expired since the last report, "
            + "because the memory budget of {SizeLimit} bytes is full with {Entries} entries. If the application needs them, "
            + "as with sessions, raise Memory.SizeLimit or add instances. Reported at most once an hour."
    )]
    public static partial void EntriesEvicted(ILogger logger, long count, long sizeLimit, long entries);

    [LoggerMessage(
        402,
        LogLevel.Warning,
        "{Count} of the {Entries} entries on this node are in one slot, so they are all on the same nodes. "
            + "That happens if many keys have the same hash tag, the text between the first {{ and the next }}: only this text "
            + "decides where a key belongs. To spread the entries, leave out the braces, or put different texts into them."
    )]
    public static partial void SlotCrowded(ILogger logger, long count, long entries);
}
