using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 200 on: membership.
internal static partial class Log
{
#pragma warning disable SYSLIB1015 // Queries of structured logs use the released properties, also those that the text no longer shows.
    [LoggerMessage(EventId = 200, Message = "Member {Member} {What}.")]
    public static partial void MemberChanged(
        ILogger logger,
        LogLevel level,
        NodeName member,
        string what,
        string from,
        MemberState to,
        string why
    );

    [LoggerMessage(EventId = 201, Message = "Member {Member} {What}, because {Why}.")]
    public static partial void MemberFailing(
        ILogger logger,
        LogLevel level,
        NodeName member,
        string what,
        string from,
        MemberState to,
        string why
    );
#pragma warning restore SYSLIB1015

    [LoggerMessage(202, LogLevel.Debug, "This node is {Member}, {To}, because {Why}.")]
    public static partial void SelfChanged(ILogger logger, NodeIdentity member, MemberState to, string why);

    [LoggerMessage(
        203,
        LogLevel.Error,
        "Another live node at {Winner} has this node's name {Name} and a higher incarnation. "
            + "This node leaves the cluster and works alone. Give each node its own Cluster.NodeName."
    )]
    public static partial void NameLost(ILogger logger, NodeName name, PeerAddress winner);

    [LoggerMessage(EventId = 204, Message = "Seed {Seed} responds.")]
    public static partial void SeedAnswers(ILogger logger, LogLevel level, PeerAddress seed);

    [LoggerMessage(EventId = 205, Message = "Seed {Seed} does not respond ({Kind}). Will retry until it does. Reason: {Reason}")]
    public static partial void SeedDoesNotAnswer(ILogger logger, LogLevel level, PeerAddressRange seed, FaultKind kind, string reason);

    [LoggerMessage(206, LogLevel.Warning, "Seed {Seed} rejects this node: {Reason}", EventName = "SeedRefusesUs")]
    public static partial void SeedRejectsNode(ILogger logger, PeerAddress seed, string reason);

    [LoggerMessage(207, LogLevel.Warning, "Cannot read seeds from {Source}. Will retry. Reason: {Reason}")]
    public static partial void SeedSourceFails(ILogger logger, string source, string reason);

    [LoggerMessage(208, LogLevel.Information, "Seeds from {Source} can be read again: {Count} addresses.")]
    public static partial void SeedSourceWorks(ILogger logger, string source, int count);

    [LoggerMessage(209, LogLevel.Warning, "A new member was rejected: the cluster already has {Maximum} members, the maximum.")]
    public static partial void TooManyMembers(ILogger logger, int maximum);

    [LoggerMessage(210, LogLevel.Error, "A handler of a membership change threw an exception.", EventName = "ViewSubscriberFailed")]
    public static partial void ViewHandlerFailed(ILogger logger, Exception exception);

    [LoggerMessage(211, LogLevel.Error, "The membership loop met an unexpected exception and continues.")]
    public static partial void MembershipFailed(ILogger logger, Exception exception);

    [LoggerMessage(
        212,
        LogLevel.Warning,
        "Member {Member} is running but does not respond at {Address}, the address that it advertises. "
            + "It owns no slots until it does. On a busy machine that ends by itself. If the dashboard or \"distcache check\" still "
            + "shows it after a minute, check the firewall and Cluster.Advertise of that node."
    )]
    public static partial void MemberUnreachable(ILogger logger, NodeName member, PeerAddress address);

    [LoggerMessage(
        213,
        LogLevel.Warning,
        "Members {Member} and {Other} both advertise the address {Address}. "
            + "Set Cluster.Advertise of each to an address where only that node responds."
    )]
    public static partial void AddressShared(ILogger logger, NodeName member, NodeName other, PeerAddress address);

    [LoggerMessage(
        214,
        LogLevel.Warning,
        "The other members cannot reach this node at {Address}, so it owns no slots. "
            + "On a busy machine that ends by itself. If the dashboard or \"distcache check\" still shows it after a minute, check "
            + "the firewall and Cluster.Advertise."
    )]
    public static partial void SelfUnreachable(ILogger logger, PeerAddress address);

    [LoggerMessage(
        EventId = 215,
        Message = "This node now advertises {Address} and is {Node}. It took the address from its connection to another node."
    )]
    public static partial void AddressFound(ILogger logger, LogLevel level, PeerAddress address, NodeName node);

    [LoggerMessage(216, LogLevel.Information, "Member {Member} is gone for good, because {Reason}.")]
    public static partial void MemberIsGone(ILogger logger, string member, string reason);
}
