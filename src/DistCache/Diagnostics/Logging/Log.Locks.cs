using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 650 on: locks. A lock is named by its fencing token, because its name is a key, and keys are never logged.
internal static partial class Log
{
    [LoggerMessage(
        650,
        LogLevel.Warning,
        "The renewing lock with the fencing token {Token} is lost, because {Reason}. Its Lost token is cancelled. "
            + "Look for a network partition, a restart of several nodes, or a long pause of this process."
    )]
    public static partial void LockLost(ILogger logger, long token, string reason);

    [LoggerMessage(
        651,
        LogLevel.Warning,
        "The renewing lock with the fencing token {Token} was garbage-collected without being disposed, and is released now. "
            + "Keep the CacheLock in an 'await using' statement for as long as the work runs."
    )]
    public static partial void LockNotDisposed(ILogger logger, long token);

    [LoggerMessage(652, LogLevel.Error, "A callback that was registered with the Lost token of a lock threw an exception.")]
    public static partial void LostCallbackFailed(ILogger logger, Exception exception);
}
