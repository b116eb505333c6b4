using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

/// <summary>
/// Every line that the library logs. Ids by topic: 100 hosting, 200 membership, 300 replication, 400 storage, 500 connections between
/// nodes, 600 the cache itself, 700 databases, 800 persistence; DistCache.Redis has 900. Keys and values are never logged. A state change
/// is logged once, by its owner.
/// </summary>
internal static partial class Log
{
    // Hosting

    [LoggerMessage(
        100,
        LogLevel.Information,
        "Node {Node} listens on {Address} and has joined the cluster {Cluster}. Seeds: {Seeds}. Members: {Members}."
    )]
    public static partial void NodeStarted(
        ILogger logger,
        NodeIdentity node,
        PeerAddress address,
        string cluster,
        string seeds,
        int members
    );

    [LoggerMessage(
        101,
        LogLevel.Information,
        "Node {Node} is leaving the cluster. Its entries were handed over: {IsHandedOver}, after {Milliseconds:F0} ms."
    )]
    public static partial void NodeLeaves(ILogger logger, NodeIdentity node, bool isHandedOver, double milliseconds);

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
        "The cache of this service provider is private: another provider, built from the same registrations, runs the node. "
            + "Resolve IDistributedCache from the host's provider (host.Services), not from one that BuildServiceProvider() creates."
    )]
    public static partial void PrivateCache(ILogger logger);

    [LoggerMessage(105, LogLevel.Warning, "The first use of the cache could not start the node. The next use will retry. Reason: {Reason}")]
    public static partial void NodeNotStarted(ILogger logger, string reason);

    [LoggerMessage(
        106,
        LogLevel.Warning,
        "{Reason} The application runs without the node, which tries again every second. "
            + "Until it has joined, reads and writes of the cache fail. "
            + "Several instances on one machine need a range with a port for each, for example Cluster.Listen=0.0.0.0:7600-7609."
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
        "Node {Node} could not hand over {Count} entries within {Seconds:F1} s. They are lost unless another node has a copy. "
            + "Raise HostOptions.ShutdownTimeout, and Cluster.LeaveTimeout if it is set. Check that the other nodes respond and have room."
    )]
    public static partial void EntriesNotHandedOver(ILogger logger, NodeIdentity node, long count, double seconds);

    [LoggerMessage(
        109,
        LogLevel.Warning,
        "Node {Node} could not hand over {Count} entries, because the members that were to take them were declared dead. "
            + "They are lost unless another node has a copy. Stop a node only while DistCacheCluster.IsSafeToStopAsync returns true."
    )]
    public static partial void NoMemberTookEntries(ILogger logger, NodeIdentity node, long count);

    [LoggerMessage(113, LogLevel.Warning, "These configuration keys have no effect, because this release does not know them: {Keys}.")]
    public static partial void UnknownKeys(ILogger logger, string keys);

    [LoggerMessage(
        114,
        LogLevel.Warning,
        "{Key} is {Days}, which .NET reads as {Days} days. Write {Days}.00:00:00 for days, or for example 00:00:30 for 30 seconds."
    )]
    public static partial void TimeInDays(ILogger logger, string key, int days);

    [LoggerMessage(
        120,
        LogLevel.Warning,
        "AddDistCache was called several times, and a later call has replaced options of an earlier one: {Replaced}. "
            + "All calls configure the same node. Set these options in one place."
    )]
    public static partial void OptionsReplaced(ILogger logger, string replaced);

    [LoggerMessage(
        121,
        LogLevel.Warning,
        "Entries may use {SizeLimit} bytes (Memory.SizeLimit) and the garbage-collected heap {HeapLimit} bytes, "
            + "but this machine or container has only {Memory} bytes. When both are full, the system ends the process. "
            + "Lower Memory.SizeLimit or System.GC.HeapHardLimitPercent, or give the container more memory."
    )]
    public static partial void MemoryExceeded(ILogger logger, long sizeLimit, long heapLimit, long memory);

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

    // Membership

    [LoggerMessage(200, LogLevel.Information, "Member {Member}: {From} → {To}, because {Why}.")]
    public static partial void MemberChanged(ILogger logger, NodeIdentity member, string from, MemberState to, string why);

    [LoggerMessage(201, LogLevel.Warning, "Member {Member}: {From} → {To}, because {Why}.")]
    public static partial void MemberFailing(ILogger logger, NodeIdentity member, string from, MemberState to, string why);

    [LoggerMessage(202, LogLevel.Information, "This node is {Member}, {To}, because {Why}.")]
    public static partial void SelfChanged(ILogger logger, NodeIdentity member, MemberState to, string why);

    [LoggerMessage(
        203,
        LogLevel.Error,
        "Another live node at {Winner} has this node's name {Name} and a higher incarnation. "
            + "This node leaves the cluster and works alone. Give each node its own Cluster.NodeName."
    )]
    public static partial void NameLost(ILogger logger, NodeName name, PeerAddress winner);

    [LoggerMessage(204, LogLevel.Information, "Seed {Seed} responds.")]
    public static partial void SeedAnswers(ILogger logger, PeerAddress seed);

    [LoggerMessage(205, LogLevel.Information, "Seed {Seed} does not respond ({Kind}). Will retry until it does. Reason: {Reason}")]
    public static partial void SeedDoesNotAnswer(ILogger logger, PeerAddressRange seed, FaultKind kind, string reason);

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
            + "It owns no slots until it does. Set Cluster.Advertise of that node to an address that the other members can reach."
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
            + "Set Cluster.Advertise to an address that they can reach."
    )]
    public static partial void SelfUnreachable(ILogger logger, PeerAddress address);

    [LoggerMessage(
        215,
        LogLevel.Information,
        "This node now advertises {Address} and is {Node}. It took the address from its connection to another node."
    )]
    public static partial void AddressFound(ILogger logger, PeerAddress address, NodeIdentity node);

    // Replication

    [LoggerMessage(
        300,
        LogLevel.Information,
        "The slot map {Hash:x16} has {Nodes} nodes. This node must import {Slots} slots.",
        EventName = "TableChanged"
    )]
    public static partial void SlotMapChanged(ILogger logger, int nodes, ulong hash, int slots);

    [LoggerMessage(
        301,
        LogLevel.Information,
        "This node has imported all its slots under the slot map {Hash:x16}, after {Milliseconds:F0} ms.",
        EventName = "TakeoverComplete"
    )]
    public static partial void ImportComplete(ILogger logger, ulong hash, double milliseconds);

    [LoggerMessage(302, LogLevel.Debug, "This node dropped {Count} entries that it does not own: all their owners have stored them.")]
    public static partial void EntriesReleased(ILogger logger, int count);

    [LoggerMessage(
        303,
        LogLevel.Debug,
        "{Slots} slots differed from those of {Member}. This node has sent the entries that were missing there."
    )]
    public static partial void SlotsCompared(ILogger logger, NodeIdentity member, int slots);

    [LoggerMessage(
        304,
        LogLevel.Error,
        "The import of slots failed with an unexpected exception. Will retry.",
        EventName = "TakeoverFailed"
    )]
    public static partial void ImportFailed(ILogger logger, Exception exception);

    [LoggerMessage(305, LogLevel.Error, "{Part} failed with an unexpected exception. Will run again in its next round.")]
    public static partial void BackgroundFailed(ILogger logger, string part, Exception exception);

    [LoggerMessage(
        306,
        LogLevel.Warning,
        "Members {Strangers} returned after a partition of at least 7/8 of TombstoneLifetime. "
            + "They stay excluded until the smaller side has cleared its data and rejoined.",
        EventName = "StrangersMet"
    )]
    public static partial void StaleMembersReturned(ILogger logger, string strangers);

    [LoggerMessage(
        307,
        LogLevel.Warning,
        "This node has cleared its data and rejoined as {Identity}, "
            + "because it was partitioned or paused for at least 7/8 of TombstoneLifetime.",
        EventName = "BegunAnew"
    )]
    public static partial void ResetAndRejoined(ILogger logger, NodeIdentity identity);

    [LoggerMessage(
        308,
        LogLevel.Warning,
        "This node was paused for {Duration}. Its entries may be stale; "
            + "they are not served until each other member has answered or is declared dead.",
        EventName = "BecameUnsure"
    )]
    public static partial void DataPossiblyStale(ILogger logger, TimeSpan duration);

    [LoggerMessage(
        309,
        LogLevel.Warning,
        "This node's clock was more than a day ahead and has been set back. "
            + "Other nodes reject what it stamped in the future, so it dropped its {Count} entries and rejoins as {Identity}."
    )]
    public static partial void ClockCorrected(ILogger logger, long count, NodeIdentity identity);

    [LoggerMessage(
        320,
        LogLevel.Warning,
        "Member {Member} is silent, and may have the only copies of {Slots} slots. "
            + "Counters, locks and compare-and-set of their keys are refused until an owner is back, for {Seconds} s at most. "
            + "After that the keys count as absent. If its process has ended for good, start it again to end the wait."
    )]
    public static partial void WaitsForSilentOwner(ILogger logger, NodeIdentity member, int slots, long seconds);

    [LoggerMessage(
        321,
        LogLevel.Warning,
        "Member {Member} is silent, and may have the only copies of {Slots} slots. "
            + "Their keys count as absent: counters begin again at zero, and locks can get a second holder. "
            + "To refuse such changes instead, set Replication.MinimumMembers above half of the nodes.",
        EventName = "GoesOnWithoutSilentOwner"
    )]
    public static partial void ContinuesWithoutSilentOwner(ILogger logger, NodeIdentity member, int slots);

    // Storage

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

    // Connections between nodes

    [LoggerMessage(500, LogLevel.Warning, "Rejected a connection from {Peer} to the peer port: {Reason}")]
    public static partial void ConnectionRefused(ILogger logger, string peer, string reason);

    // A "lane" is a channel. The names of events and of their properties stay as they were released, since queries of logs use them.
    [LoggerMessage(501, LogLevel.Warning, "Rejected a peer connection from {Peer}: {Reason}", EventName = "LaneRefused")]
    public static partial void ChannelRefused(ILogger logger, string peer, string reason);

    [LoggerMessage(502, LogLevel.Warning, "Closed the {Lane} connection to {Peer}, because the peer violated the protocol: {Reason}")]
    public static partial void PeerMisbehaved(ILogger logger, PeerAddress peer, PeerChannel lane, string reason);

    [LoggerMessage(EventId = 503, Message = "Cannot open the {Lane} connection to {Peer}: {Reason}", EventName = "DialFailed")]
    public static partial void ConnectFailed(ILogger logger, LogLevel level, PeerAddress peer, PeerChannel lane, string reason);

    [LoggerMessage(
        504,
        LogLevel.Debug,
        "The {Lane} connection to {Peer} is open. The node there is {Identity}.",
        EventName = "DialSucceeded"
    )]
    public static partial void Connected(ILogger logger, PeerAddress peer, PeerChannel lane, NodeIdentity identity);

    [LoggerMessage(505, LogLevel.Information, "Lost the {Lane} connection to {Peer}: {Reason}", EventName = "LaneBroken")]
    public static partial void ChannelBroken(ILogger logger, PeerAddress peer, PeerChannel lane, string reason);

    [LoggerMessage(506, LogLevel.Error, "Handling a request of kind {Kind} from {Peer} failed with an unexpected exception.")]
    public static partial void HandlerFailed(ILogger logger, uint kind, NodeIdentity peer, Exception exception);

    [LoggerMessage(
        507,
        LogLevel.Error,
        "A handler failed when it was notified that {Peer} cannot be reached.",
        EventName = "BrokenSubscriberFailed"
    )]
    public static partial void BrokenConnectionHandlerFailed(ILogger logger, PeerAddress peer, Exception exception);

    [LoggerMessage(
        508,
        LogLevel.Warning,
        "The applications {Application} and {Other} share one cluster and its entries, because neither sets Cluster.Name. "
            + "If that is intended, set the same Cluster.Name in both; otherwise give each its own."
    )]
    public static partial void ApplicationsShareCluster(ILogger logger, string application, string other);

    [LoggerMessage(
        520,
        LogLevel.Information,
        "The certificate for peer connections was renewed. New connections use {Thumbprint}, valid until {NotAfter:u}."
    )]
    public static partial void CertificateRenewed(ILogger logger, string thumbprint, DateTime notAfter);

    [LoggerMessage(
        521,
        LogLevel.Warning,
        "The certificate for peer connections cannot be renewed. The previous one stays in use. {Problem}"
    )]
    public static partial void CertificateNotRenewed(ILogger logger, string problem);

    [LoggerMessage(
        522,
        LogLevel.Information,
        "Peers are trusted with every certificate that {Roots} signed, directly or through issuing authorities. To admit the "
            + "certificates of one issuing authority only, trust that one instead of its root (Cluster.Tls.AuthorityPath)."
    )]
    public static partial void RootTrusted(ILogger logger, string roots);

    // The cache itself

    [LoggerMessage(
        600,
        LogLevel.Warning,
        "A blocking call of the cache timed out after {Milliseconds:F0} ms, because no thread-pool thread was free to complete "
            + "it: the pool has {Threads} threads and {WorkItems} queued work items. Set ThreadPool.SetMinThreads above the number "
            + "of callers that block at once, or call the asynchronous methods. Reported at most once a minute."
    )]
    public static partial void ThreadsStarved(ILogger logger, double milliseconds, int threads, long workItems);

    [LoggerMessage(
        601,
        LogLevel.Warning,
        "Failed writes that were ignored since the last report (Replication.OnWriteFailure): {Count}. "
            + "Reported at most once a minute. The last one: {Reason}"
    )]
    public static partial void WritesIgnored(ILogger logger, long count, string reason);

    [LoggerMessage(
        610,
        LogLevel.Error,
        "A subscriber of messages or changed keys threw an exception. It keeps receiving; its further exceptions are not logged."
    )]
    public static partial void SubscriberFailed(ILogger logger, Exception exception);

    [LoggerMessage(
        620,
        LogLevel.Warning,
        "A factory of HybridCache failed, and its callers got the old object (Hybrid.StaleIfError). Reported at most once a minute."
    )]
    public static partial void FactoryFailed(ILogger logger, Exception exception);

    [LoggerMessage(
        621,
        LogLevel.Warning,
        "An object of type {Type} was not stored, because its serializer threw an exception: its factory runs at each call. "
            + "Reported at most once a minute for each type."
    )]
    public static partial void SerializerFailed(ILogger logger, Type type, Exception exception);

    [LoggerMessage(
        622,
        LogLevel.Warning,
        "A stored object could not be read as type {Type}, perhaps because the type has changed. It is made again. "
            + "Reported at most once a minute for each type."
    )]
    public static partial void DeserializerFailed(ILogger logger, Type type, Exception exception);

    [LoggerMessage(
        623,
        LogLevel.Warning,
        "HybridCache stores no object whose key is empty, too long (Memory.MaximumKeyBytes, "
            + "HybridCacheOptions.MaximumKeyLength) or not well-formed: its factory runs at each call. "
            + "This key has {Length} characters. Reported at most once a minute."
    )]
    public static partial void KeyNotStored(ILogger logger, int length);

    [LoggerMessage(
        624,
        LogLevel.Warning,
        "An object of HybridCache was not stored, because it takes {Bytes} bytes; at most {Maximum} are allowed "
            + "(Memory.MaximumValueBytes): its factory runs at each call. Reported at most once a minute."
    )]
    public static partial void ObjectTooLarge(ILogger logger, int bytes, int maximum);

    [LoggerMessage(
        625,
        LogLevel.Warning,
        "Objects of type {Type} lose data in the cache: {Member} {Reason}. {Remedy} Reported once for each type."
    )]
    public static partial void TypeLosesData(ILogger logger, Type type, string member, string reason, string remedy, Exception? exception);

    [LoggerMessage(
        626,
        LogLevel.Warning,
        "An object of type {Type} stays in the process that made it, because it takes {Bytes} bytes; at most {Maximum} are "
            + "allowed (HybridCacheOptions.MaximumPayloadBytes). Each process runs its own factory. Reported at most once a minute."
    )]
    public static partial void PayloadTooLarge(ILogger logger, Type type, int bytes, long maximum);

    [LoggerMessage(
        627,
        LogLevel.Warning,
        "An object of HybridCache that is not stored in the cluster was not kept in this process either, "
            + "because it takes {Bytes} bytes; all objects together may take {Maximum}, an eighth of Memory.SizeLimit. "
            + "Raise that limit. Reported at most once a minute."
    )]
    public static partial void LocalObjectTooLarge(ILogger logger, long bytes, long maximum);

    [LoggerMessage(628, LogLevel.Warning, "HybridCacheOptions.{Option} has no effect, because {Reason}. Remove it.")]
    public static partial void HybridOptionUnused(ILogger logger, string option, string reason);

    [LoggerMessage(
        629,
        LogLevel.Warning,
        "HybridCache.SetAsync stores nothing with the flag DisableUnderlyingData, as in Microsoft's HybridCache. "
            + "Pass options without that flag. Reported once."
    )]
    public static partial void SetWithoutEffect(ILogger logger);

    [LoggerMessage(
        630,
        LogLevel.Warning,
        "With version {Version} of Microsoft.Extensions.Caching.Abstractions, "
            + "a factory that takes a HybridCacheEntryContext runs on each node, and its object is stored even if its key or tag was "
            + "removed meanwhile. Use factories without a context, or update DistCache. Reported once."
    )]
    public static partial void ContextNotUnderstood(ILogger logger, Version? version);

    [LoggerMessage(
        640,
        LogLevel.Warning,
        "OutputCacheOptions.SizeLimit is {Bytes} bytes, but has no effect: "
            + "pages share the node's memory budget with all other entries. Set Memory.SizeLimit instead."
    )]
    public static partial void OutputSizeLimitIgnored(ILogger logger, long bytes);

    // Databases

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
        "Values wait for the database of {Source}, which this application does not have. "
            + "Call AddSourcedCache with this name in every process of the cluster."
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

    // Persistence
}
