using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Microsoft.Extensions.Logging;

namespace DistCache.SignalR;

/// <summary>
/// The connections of one hub on one node. Other instances address a node, so all service providers that share the node must share this
/// object, or a provider that lacks a connection would answer for it. The subscription lasts as long as the node.
/// </summary>
internal sealed class HubState
{
    private static readonly ConditionalWeakTable<DistCacheCluster, ConcurrentDictionary<Type, HubState>> OfNodes = [];

    private readonly Lazy<IDisposable> _subscription;

    private HubState(DistCacheCluster cluster, string hub, long windowBytes, ILogger logger)
    {
        Others = new OtherInstances(cluster, hub, windowBytes, logger);
        var receiver = new PacketReceiver(Connections, Results, Others, hub, logger);
        _subscription = new(() => cluster.Subscribe(Others.Channel, receiver.ReceiveAsync, receiver.MissedAsync));
    }

    public ConnectionTable Connections { get; } = new();

    public ClientResults Results { get; } = new();

    public OtherInstances Others { get; }

    /// <summary>The first provider that asks supplies the window and the logger.</summary>
    public static HubState Of(DistCacheCluster cluster, Type hub, long windowBytes, ILogger logger) =>
        OfNodes.GetOrAdd(cluster, static _ => new()).GetOrAdd(hub, _ => new(cluster, hub.FullName!, windowBytes, logger));

    /// <summary>MapHub creates this object before the host starts. A subscription at that time would start the node too early.</summary>
    public void Subscribe() => _ = _subscription.Value;
}
