using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

internal static partial class Log
{
    [LoggerMessage(705, LogLevel.Warning, "A save or delete of {Source} goes on after its token was cancelled, and its caller has stopped waiting. A save still uses the caller's object. Pass the token on to the database. Reported at most once a minute.")]
    public static partial void SaveOutlivesItsCall(ILogger logger, string source);

    [LoggerMessage(706, LogLevel.Warning, "A value of {Source} was saved to the database but not cached, so the next read loads it. The exception says why. Reported at most once a minute.")]
    public static partial void SavedValueNotCached(ILogger logger, string source, Exception exception);

    [LoggerMessage(707, LogLevel.Error, "A transaction has committed, but the cluster has not accepted {Count} of its write-behind values of {Source} within SaveTimeout. They may never reach the database. Use write-through for values that must commit with a transaction.")]
    public static partial void CommittedValuesNotStored(ILogger logger, int count, string source, Exception? exception);

    [LoggerMessage(708, LogLevel.Warning, "The outcome of a transaction is in doubt, so its {Count} write-behind values of {Source} were not written. Write them again if the transaction has committed.")]
    public static partial void ValuesInDoubtDropped(ILogger logger, int count, string source);

    [LoggerMessage(709, LogLevel.Warning, "A transaction has ended, but the cache of {Source} could not forget its keys. Reads may give the old rows until the cluster answers again; this node keeps trying.")]
    public static partial void CommittedKeysNotForgotten(ILogger logger, string source, Exception? exception);
}
