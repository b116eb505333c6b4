using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 400 on: storage.
internal static partial class Log
{
    [LoggerMessage(
        400,
        LogLevel.Warning,
        "{Count} tombstones were dropped early, because they took more than a tenth ({Bytes} bytes) of the memory budget, "
            + "and little memory is free. A node that was away loses the entries that may be outdated. Raise Memory.SizeLimit."
    )]
    public static partial void TombstonesDropped(ILogger logger, long count, long bytes);

    [LoggerMessage(
        401,
        LogLevel.Warning,
        "{Count} entries were evicted before they expired since the last report, "
            + "because the memory budget of {SizeLimit} bytes is full with {Entries} entries. If the application needs them, "
            + "raise Memory.SizeLimit or add instances. Reported at most once an hour."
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

    [LoggerMessage(
        403,
        LogLevel.Warning,
        "{Count} protected entries (sessions, tickets, or keys under Memory.ProtectedPrefixes) were evicted since the last report, "
            + "because they exceeded their share of the memory or nothing else was left to evict. They now take {Bytes} bytes, "
            + "and their share is {ShareBytes} bytes. Raise Memory.SizeLimit or Memory.ProtectedShare, shorten their expiration, "
            + "or add instances. If ordinary entries have a bare GUID as their key and a sliding expiration, they count as sessions: "
            + "give those keys a prefix. Reported at most every ten minutes."
    )]
    public static partial void ProtectedEntriesEvicted(ILogger logger, long count, long bytes, long shareBytes);

    [LoggerMessage(
        404,
        LogLevel.Warning,
        "{Count} values were evicted as soon as they were written since the last report, because they did not fit beside the protected "
            + "entries, which take {Bytes} of the {SizeLimit} bytes for entries. Store smaller values, raise Memory.SizeLimit "
            + "or lower Memory.ProtectedShare. Reported at most every ten minutes."
    )]
    public static partial void ValuesEvictedOnArrival(ILogger logger, long count, long bytes, long sizeLimit);

    [LoggerMessage(
        405,
        LogLevel.Warning,
        "This node has begun to evict entries, and Memory.ProtectedPrefixes[{Position}] has matched none of its keys so far. "
            + "If the application has written such keys, check the prefix: it is case-sensitive, and must include any text that a library "
            + "puts before the key. If there are only a few such keys, other nodes may own them all."
    )]
    public static partial void ProtectedPrefixUnmatched(ILogger logger, int position);

    [LoggerMessage(
        406,
        LogLevel.Warning,
        "Memory.ProtectedPrefixes has no effect on writes, because {Reason}. Remove the prefixes, or change that setting."
    )]
    public static partial void ProtectedPrefixesUnused(ILogger logger, string reason);

    [LoggerMessage(407, LogLevel.Warning, "{Problem} The folder is {Folder}.")]
    public static partial void TierProblem(ILogger logger, string folder, string problem);

    [LoggerMessage(408, LogLevel.Information, "The disk tier in {Folder} has no problem any more.")]
    public static partial void TierRecovered(ILogger logger, string folder);

    [LoggerMessage(
        409,
        LogLevel.Warning,
        "{Count} entries were evicted before they expired since the last report, although this node has a disk tier. "
            + "Its files take {FileBytes} of {LimitBytes} bytes. If they are near that limit, raise DiskTier.SizeLimit. Otherwise see "
            + "event 407, or raise Memory.SizeLimit, which must hold all keys and small entries. Reported at most once an hour."
    )]
    public static partial void EntriesEvictedFromTier(ILogger logger, long count, long fileBytes, long limitBytes);
}
