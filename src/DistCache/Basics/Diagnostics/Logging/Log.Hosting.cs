using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 100 on: hosting.
internal static partial class Log
{
    [LoggerMessage(
        100,
        LogLevel.Information,
        "Node {Node} listens on {Address} and has joined the cluster {Cluster}. Seeds: {Seeds}. Members: {Members}.{Remarks}"
    )]
    public static partial void NodeStarted(
        ILogger logger,
        NodeName node,
        PeerAddress address,
        string cluster,
        string seeds,
        int members,
        string remarks
    );

#pragma warning disable SYSLIB1015 // Queries of structured logs use the released properties, also those that the text no longer shows.
    [LoggerMessage(101, LogLevel.Information, "Node {Node} has stopped. {Outcome}")]
    public static partial void NodeLeaves(ILogger logger, NodeName node, string outcome, bool isHandedOver, double milliseconds);
#pragma warning restore SYSLIB1015

    [LoggerMessage(
        102,
        LogLevel.Warning,
        "The peer port {Address} accepts connections from other machines without a shared secret or mutual TLS: "
            + "every client that reaches it can read and write the cache. Set Cluster.SharedSecret or Cluster.Tls."
    )]
    public static partial void OpenPort(ILogger logger, PeerAddress address);

    [LoggerMessage(103, LogLevel.Information, "Local cache, no port: {Reason}.")]
    public static partial void LocalCache(ILogger logger, string reason);

    [LoggerMessage(
        104,
        LogLevel.Warning,
        "Two service providers from the same registrations have different DistCacheOptions or clocks, and the node has the settings of "
            + "only one. Configure DistCache once, before any call of BuildServiceProvider(), or resolve the cache from host.Services.",
        EventName = "PrivateCache"
    )]
    public static partial void ProvidersDiffer(ILogger logger);

    [LoggerMessage(105, LogLevel.Warning, "The first use of the cache could not start the node. The next use will retry. Reason: {Reason}")]
    public static partial void NodeNotStarted(ILogger logger, string reason);

    [LoggerMessage(
        106,
        LogLevel.Warning,
        "{Reason} The application runs without the node, which tries again every second. "
            + "Until it has joined, reads and writes of the cache fail. "
            + "Several instances on one machine need a range with a port for each, for example Cluster.Listen=*:7600-7609."
    )]
    public static partial void PortTaken(ILogger logger, string reason);

    [LoggerMessage(
        107,
        LogLevel.Warning,
        "The dashboard answers 404, because no authorization policy says who may see it. "
            + "Call RequireAuthorization on what MapDistCacheDashboard returns."
    )]
    public static partial void DashboardHidden(ILogger logger);

    [LoggerMessage(
        108,
        LogLevel.Warning,
        "Node {Node} could not hand over {Count} entries within {Seconds:F1} s. No other owner has confirmed a copy of them, so they count "
            + "as lost. Stop a node only while DistCacheCluster.IsSafeToStopAsync returns true. "
            + "Raise HostOptions.ShutdownTimeout, and Cluster.LeaveTimeout if it is set. Check that the other nodes respond and have room."
    )]
    public static partial void EntriesNotHandedOver(ILogger logger, NodeName node, long count, double seconds);

    [LoggerMessage(
        109,
        LogLevel.Warning,
        "Node {Node} could not hand over {Count} entries, because the members that were to take them were declared dead. "
            + "They are lost unless another node has a copy. Stop a node only while DistCacheCluster.IsSafeToStopAsync returns true."
    )]
    public static partial void NoMemberTookEntries(ILogger logger, NodeName node, long count);

    [LoggerMessage(
        122,
        LogLevel.Information,
        "Uneven load: for ten minutes node {Node} has had {Figures}. Usual causes: zones of unequal size (slots), "
            + "a different Memory.SizeLimit or hash tags (memory), keys that most callers read (reads)."
    )]
    public static partial void Unbalanced(ILogger logger, NodeName node, string figures);

    [LoggerMessage(123, LogLevel.Information, "Node {Node} again has about as much to hold and to answer as an average member.")]
    public static partial void Balanced(ILogger logger, NodeName node);

    [LoggerMessage(
        124,
        LogLevel.Warning,
        "Near.SizeLimit and Near.Expiration have no effect: this node keeps no near copies, because {Reason}."
    )]
    public static partial void NearOptionsUnused(ILogger logger, string reason);

    [LoggerMessage(150, LogLevel.Information, "{Caller} removes an entry of the kind {Kind} in slot {Slot}.")]
    public static partial void OperatorRemovesEntry(ILogger logger, string caller, string kind, int slot);

    [LoggerMessage(151, LogLevel.Information, "{Caller} removes a tag of {Caches}.")]
    public static partial void OperatorRemovesTag(ILogger logger, string caller, string caches);
}
