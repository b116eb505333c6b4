using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 130 to 135, and 138: strict nodes without a cluster, and readiness.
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

    [LoggerMessage(
        134,
        LogLevel.Warning,
        "This instance has met no other instance, and its loopback address {Address} cannot be reached from another container or machine. "
            + "So it shares no entry, lock or limit with them. Cluster.Listen is \"{Listen}\": set it to an address such as *:7600, "
            + "and let Cluster.Seeds name the other instances. If all instances are processes of this machine, nothing is wrong."
    )]
    public static partial void AloneOnLoopback(ILogger logger, string address, string listen);

    [LoggerMessage(135, LogLevel.Information, "This instance has met another instance over its loopback address, and is no longer alone.")]
    public static partial void MetOthersOnLoopback(ILogger logger);

    [LoggerMessage(138, LogLevel.Warning, "This instance shares no entry, lock or limit with others. {Reason}")]
    public static partial void ListensOnOtherFamily(ILogger logger, string reason);

    [LoggerMessage(
        144,
        LogLevel.Warning,
        "This instance is ready now although entries are still moving, because Cluster.ReadinessWait ({Seconds} s) is over. {Remaining} "
            + "A deployment that goes on can lose entries. Raise Cluster.ReadinessWait, and the platform's time for a new instance."
    )]
    public static partial void ReadinessWaitOver(ILogger logger, double seconds, string remaining);

    [LoggerMessage(
        145,
        LogLevel.Warning,
        "This instance is ready now, because no entry has moved for {Seconds} s. {Remaining} "
            + "A deployment that goes on can lose entries. Check that all servers respond and have room."
    )]
    public static partial void ReadinessWaitStalled(ILogger logger, double seconds, string remaining);

    [LoggerMessage(
        146,
        LogLevel.Warning,
        "Cluster.ReadinessWait has no effect, because this node has no readiness check. Set Cluster.ReadinessCheck to true, or remove it."
    )]
    public static partial void ReadinessWaitUnused(ILogger logger);
}
