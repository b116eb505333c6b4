using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 650 on: locks and cluster singletons. A lock is named by its fencing token, because its name is a key, and keys are never
// logged.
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

    [LoggerMessage(653, LogLevel.Information, "This node starts the service \"{Service}\", with the fencing token {Token}.")]
    public static partial void SingletonStarts(ILogger logger, string service, long token);

    [LoggerMessage(654, LogLevel.Information, "This node has stopped the service \"{Service}\", because {Reason}.")]
    public static partial void SingletonStopped(ILogger logger, string service, string reason);

    [LoggerMessage(
        655,
        LogLevel.Error,
        "The service \"{Service}\" threw an exception. Unless the application stops, the service starts again: on another node if one is "
            + "waiting, or else on this node after a back-off of 1 to 60 s."
    )]
    public static partial void SingletonFailed(ILogger logger, string service, Exception exception);

    [LoggerMessage(
        656,
        LogLevel.Error,
        "The service \"{Service}\" is still running {Seconds:0.#} s after it was told to stop. Another node may start it meanwhile. "
            + "Pass the service's stopping token to everything that it awaits."
    )]
    public static partial void SingletonDoesNotStop(ILogger logger, string service, double seconds);

    [LoggerMessage(657, LogLevel.Warning, "This node cannot run the service \"{Service}\", and keeps trying. {Reason}")]
    public static partial void SingletonLockRefused(ILogger logger, string service, string reason);

    [LoggerMessage(
        659,
        LogLevel.Warning,
        "The lock with the fencing token {Token} was disposed after this node had stopped, and no other node has confirmed its release. "
            + "It may stay held until its lease ends. Dispose locks before the host stops, for example in StopAsync."
    )]
    public static partial void LockNotReleased(ILogger logger, long token);

    [LoggerMessage(EventId = 690, Message = "Renewing locks now need a majority among {Count} servers. {First} breaks a tie.")]
    public static partial void VotersChanged(ILogger logger, LogLevel level, int count, string first);

    [LoggerMessage(EventId = 691, Message = "{Problem} Plain reads and writes do not depend on the voters.")]
    public static partial void LocksRefused(ILogger logger, LogLevel level, string problem);

    [LoggerMessage(
        EventId = 692,
        Message = "This node gives up its voters for renewing locks, because {Reason}. The locks that these voters have confirmed are lost."
    )]
    public static partial void VotersAbandoned(ILogger logger, LogLevel level, string reason);

    [LoggerMessage(693, LogLevel.Warning, "{Problem} This is expected while the setting is rolled out.")]
    public static partial void ServersDoNotVote(ILogger logger, string problem);

    [LoggerMessage(694, LogLevel.Information, "An operator has declared the server {Node} gone. Renewing locks no longer wait for it.")]
    public static partial void VoterForgotten(ILogger logger, string node);

    [LoggerMessage(
        EventId = 695,
        Message = "This server has stopped voting on renewing locks. For {Seconds} s the seeds from {Source} have not listed it and not "
            + "all other instances have answered, so these may take it for gone. Look for a network partition, an outage of that source, "
            + "or a long pause of this process."
    )]
    public static partial void ServerFenced(ILogger logger, LogLevel level, string source, double seconds);

    [LoggerMessage(
        EventId = 696,
        Message = "{Problem} A lost majority otherwise needs \"distcache forget\": see docs/operating/runbook-lost-node.md."
    )]
    public static partial void LocksWillNotRecover(ILogger logger, LogLevel level, string problem);

    [LoggerMessage(
        697,
        LogLevel.Warning,
        "This server begins to grant renewing locks alone, although the DNS has no address for {Source}. That is right for the first "
            + "instance on a platform that lists only healthy instances. If other instances run, a lock can have two holders: correct "
            + "Cluster.Seeds, or start the first instance alone."
    )]
    public static partial void FoundedWithoutSeeds(ILogger logger, string source);

    [LoggerMessage(698, LogLevel.Warning, "Cluster.TrustDnsSeeds has no effect, because {Reason}. Remove it.")]
    public static partial void TrustInDnsUnused(ILogger logger, string reason);
}
