using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 700 on: databases.
internal static partial class Log
{
    [LoggerMessage(
        700,
        LogLevel.Warning,
        "Writing to the database of {Source} fails and is repeated. {Count} keys wait on this node. "
            + "If the exception cannot pass, as a conflict of row versions cannot, mend the save function or set "
            + "SourceOptions.GiveUp: the values are lost when the last node stops. Reported at most once a minute."
    )]
    public static partial void SourceFailed(ILogger logger, string source, int count, Exception exception);

    [LoggerMessage(
        701,
        LogLevel.Warning,
        "{Count} keys of {Source} were not saved before the host's shutdown timeout. The other nodes save them. "
            + "If this was the last node, the writes are lost, unless Persistence.Folder keeps them."
    )]
    public static partial void SourceLeftUnfinished(ILogger logger, int count, string source);

    [LoggerMessage(
        702,
        LogLevel.Warning,
        "Values wait for the database of {Source}, which this application does not have, and no other member has taken them. "
            + "Start a member that calls AddSourcedCache with this name."
    )]
    public static partial void SourceMissing(ILogger logger, string source);

    [LoggerMessage(
        703,
        LogLevel.Warning,
        "A value of {Source} is not cached, and each read loads it from the database, because {Member} {Reason}. "
            + "{Remedy} If readers do not need a member, add it to SourceOptions.MayBeLost. Reported once for each source."
    )]
    public static partial void SourceLosesData(
        ILogger logger,
        string source,
        string member,
        string reason,
        string remedy,
        Exception? exception
    );

    [LoggerMessage(
        704,
        LogLevel.Warning,
        "SourceOptions.MayBeLost of {Source} has \"{Member}\", but neither {Type} nor the declared types of its members have "
            + "such a member. Write it as Member or Type.Member, or remove it."
    )]
    public static partial void LostMemberUnknown(ILogger logger, string source, string member, Type type);

    [LoggerMessage(
        705,
        LogLevel.Warning,
        "A save or delete of {Source} goes on after its token was cancelled, and its caller has stopped waiting. "
            + "A save still uses the caller's object. Pass the token on to the database. Reported at most once a minute."
    )]
    public static partial void SaveOutlivesItsCall(ILogger logger, string source);

    [LoggerMessage(
        706,
        LogLevel.Warning,
        "A value of {Source} was saved to the database but not cached, so the next read loads it. The exception says why. "
            + "Reported at most once a minute."
    )]
    public static partial void SavedValueNotCached(ILogger logger, string source, Exception exception);

    [LoggerMessage(
        707,
        LogLevel.Error,
        "A transaction has committed, but the cluster has not accepted {Count} of its write-behind values of {Source} within "
            + "SaveTimeout. They may never reach the database. Use write-through for values that must commit with a transaction."
    )]
    public static partial void CommittedValuesNotStored(ILogger logger, int count, string source, Exception? exception);

    [LoggerMessage(
        708,
        LogLevel.Warning,
        "The outcome of a transaction is in doubt, so its {Count} write-behind values of {Source} were not written. "
            + "Write them again if the transaction has committed."
    )]
    public static partial void ValuesInDoubtDropped(ILogger logger, int count, string source);

    [LoggerMessage(
        709,
        LogLevel.Warning,
        "A transaction has ended, but the cache of {Source} could not forget its keys. "
            + "Reads may give the old rows until the cluster answers again; this node keeps trying."
    )]
    public static partial void CommittedKeysNotForgotten(ILogger logger, string source, Exception? exception);
}
