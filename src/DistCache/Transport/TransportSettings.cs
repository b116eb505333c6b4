using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>What the wire needs to know of the options.</summary>
/// <param name="Cluster">Nodes of another name are refused.</param>
internal sealed record TransportSettings(string Cluster)
{
    /// <summary>What every node of the cluster must know, as bytes; null for none.</summary>
    public byte[]? Secret { get; init; }

    /// <summary>What this node says that it understands.</summary>
    public PeerFeatures Features { get; init; } = PeerFeatures.Batches | PeerFeatures.Changes;

    /// <summary>The name of the application that the node belongs to.</summary>
    public string Application { get; init; } = "";

    /// <summary>The cluster has a name of its own, so that only nodes that are meant to be in it have that name.</summary>
    public bool IsClusterNamed { get; init; }

    /// <summary>Brings <see cref="SeedHashes"/> up to date before this node judges another application by them. Ends within seconds.</summary>
    public Func<Task> ResolveSeeds { get; init; } = static () => Task.CompletedTask;

    /// <summary>A hash of each seed, as it is written and by each address that it resolves to; asked for at each handshake.</summary>
    public Func<IReadOnlyList<ulong>> SeedHashes { get; init; } = static () => [];

    /// <summary>What the health check says: the node has joined, and is not leaving.</summary>
    public Func<bool> IsServing { get; init; } = static () => true;

    /// <summary>The certificates; null for plain text.</summary>
    public TlsCredentials? Tls { get; init; }

    /// <summary>How soon an idle connection that is cut counts as broken.</summary>
    public KeepAlive KeepAlive { get; init; } = KeepAlive.Default;
}

/// <summary>The pings of idle connections.</summary>
/// <param name="DiallerDelay">After so long a silence the dialler pings.</param>
/// <param name="ListenerDelay">The same of the listener.</param>
/// <param name="Timeout">Without an answer for so long either gives the connection up.</param>
internal sealed record KeepAlive(TimeSpan DiallerDelay, TimeSpan ListenerDelay, TimeSpan Timeout)
{
    public static readonly KeepAlive Default = new(
        TransportLimits.KeepAliveDelay,
        TransportLimits.ListenerKeepAliveDelay,
        TransportLimits.KeepAliveTimeout
    );
}
