using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 130 to 133: strict nodes without a cluster, and readiness.
internal static partial class Log
{
    [LoggerMessage(
        130,
        LogLevel.Warning,
        "This instance is a local cache in memory, and ignores Cluster.Listen, the seeds and the folders, because the environment is "
            + "Development and Secret is not set. That is right on a developer's machine. In a deployment, set DistCache__Secret."
    )]
    public static partial void LocalWithoutSecret(ILogger logger);

    [LoggerMessage(
        131,
        LogLevel.Warning,
        "Strict is on, but Cluster.Listen is not set, so this instance shares no entry, lock or limit with others. "
            + "Set Cluster.Listen and Cluster.Seeds. If a local cache is intended, set Cluster.Listen to an empty text."
    )]
    public static partial void LocalWithoutListen(ILogger logger);

    [LoggerMessage(132, LogLevel.Warning, "This instance is not ready, and keeps trying. {Reason}")]
    public static partial void NotReady(ILogger logger, string reason);

    [LoggerMessage(EventId = 133, Message = "This instance is ready.")]
    public static partial void Ready(ILogger logger, LogLevel level);
}
