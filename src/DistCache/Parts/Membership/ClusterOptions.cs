namespace DistCache;

/// <summary>Which cluster this node belongs to, and how the nodes find each other.</summary>
public sealed class ClusterOptions
{
    internal const string DefaultName = "distcache";

    internal static readonly TimeSpan DefaultLeaveTimeout = TimeSpan.FromSeconds(10);

    // What LeaveTimeout returns while it is not set. The configuration binder reads each property that has no key and writes the value
    // back, so the value itself must say "not set". It differs by one tick from the 10 s that an application may set.
    private static readonly TimeSpan UnsetLeaveTimeout = DefaultLeaveTimeout + TimeSpan.FromTicks(1);

    /// <summary>
    /// The name of the cluster. Nodes reject peers with a different cluster name. 1 to 64 characters. Default: <c>distcache</c>. A node
    /// with the default name also rejects nodes of another application whose <see cref="Seeds"/> have nothing in common with its own.
    /// </summary>
    public string Name { get; set; } = DefaultName;

    /// <summary>
    /// Whether this node holds entries. Default: <see cref="ClusterRole.Server"/>. A client needs <see cref="Listen"/> and seeds like any
    /// other node, because the servers connect to it.
    /// </summary>
    public ClusterRole Role { get; set; } = ClusterRole.Server;

    /// <summary>
    /// The address and port on which this node serves its peers, <c>host:port</c>. With port 0 the system chooses a port. From a range,
    /// <c>host:first-last</c> with at most 100 ports, the node takes the first free port. While all of the ports are in use, the
    /// application runs, the node retries every second, and the cache fails as if no other node responded. If this is not set, the node
    /// opens no port and the cache is local.
    /// </summary>
    public string? Listen { get; set; }

    /// <summary>
    /// The address at which peers reach this node, <c>host:port</c>. Default: <see cref="Listen"/> if that is a single address, otherwise
    /// the local address of the first connection to a seed, with the port of <see cref="Listen"/>. If <c>Listen</c> is a range of ports,
    /// this must be a range of the same length.
    /// </summary>
    public string? Advertise { get; set; }

    /// <summary>
    /// Where this node looks for the cluster. An entry is <c>address:port</c>, a DNS name as <c>name:port</c>, or <c>file:path</c> or
    /// <c>https://…</c> for a file or a web page with an address or a name on each line. Each address may have a range of ports,
    /// <c>first-last</c>. Names and files are read again at each attempt. Use the same list on all nodes; the list may include the node
    /// itself. Seeds are retried indefinitely, so that a partitioned cluster can merge again.
    /// </summary>
    public IList<string> Seeds { get; } = [];

    // See FindSeeds.
    internal Func<CancellationToken, ValueTask<IEnumerable<string>>>? SeedFinder { get; private set; }

    /// <summary>
    /// Adds a custom source of seeds, such as a service registry. The function is called at each attempt to find seeds, and its result is
    /// used in addition to <see cref="Seeds"/>. A call times out after 5 seconds. While the function fails, its last result is used.
    /// </summary>
    /// <param name="find">Returns entries in the format of <see cref="Seeds"/>.</param>
    public void FindSeeds(Func<CancellationToken, ValueTask<IEnumerable<string>>> find)
    {
        ArgumentNullException.ThrowIfNull(find);
        SeedFinder = find;
    }

    /// <summary>
    /// The node's name. It must be different on every node and stay the same across restarts. Default: the address that the node
    /// advertises.
    /// </summary>
    public string? NodeName { get; set; }

    /// <summary>
    /// The failure domain of this node, such as a rack or an availability zone. Copies of an entry are placed in different zones. At most
    /// 64 characters.
    /// </summary>
    public string Zone { get; set; } = "";

    /// <summary>
    /// A secret that all nodes share. At the start of each connection both nodes prove that they know it, without sending it. At least 16
    /// characters, better 32 random ones. Default: the peer secret that derives from the option <c>Secret</c>, or none. The secret keeps
    /// unauthenticated clients out; for encryption set <see cref="Encryption"/> or <see cref="Tls"/>.
    /// </summary>
    public string? SharedSecret { get; set; }

    /// <summary>
    /// Further values of <see cref="SharedSecret"/> that this node accepts from peers while the secret is being changed. Each entry is one
    /// secret, also if it contains a comma.
    /// </summary>
    public IList<string> AcceptedSecrets { get; } = [];

    /// <summary>
    /// How far nodes prove that they know the secret. Default: <see cref="SecurityStage.Required"/> if there is a secret. Set it only to
    /// give a running cluster its first secret, or to take the secret away.
    /// </summary>
    public SecurityStage? Authentication { get; set; }

    /// <summary>
    /// How far nodes use TLS with an identity that derives from the secret, which needs no certificate. Default:
    /// <see cref="SecurityStage.Required"/> with <c>Strict</c> and a secret, unless <see cref="Tls"/> requires certificates; otherwise
    /// <see cref="SecurityStage.Off"/>.
    /// </summary>
    public SecurityStage? Encryption { get; set; }

    /// <summary>
    /// Whether the health check <c>distcache-ready</c> is added, with the tag <c>ready</c>. It fails while this node cannot serve, while
    /// its seeds refuse it, and during <see cref="ReadinessWait"/>. Default: the value of <c>Strict</c>.
    /// </summary>
    public bool? ReadinessCheck { get; set; }

    /// <summary>
    /// The longest time for which the readiness check of a new server waits until the entries have moved, so that a rolling update loses
    /// none. 0 to 2 hours; 0 turns the wait off. Default: 4 minutes in Kubernetes, which sets the environment variable
    /// <c>KUBERNETES_SERVICE_HOST</c>. Elsewhere it is 20 s, because Amazon ECS and Docker Swarm end a task whose probe keeps failing.
    /// </summary>
    public TimeSpan? ReadinessWait { get; set; }

    /// <summary>Encryption and certificates between nodes. TLS is off until a certificate is set.</summary>
    public TlsOptions Tls { get; } = new();

    /// <summary>How quickly a member that does not respond is declared dead. Default: <see cref="ClusterProfile.Lan"/>.</summary>
    public ClusterProfile Profile { get; set; } = ClusterProfile.Lan;

    /// <summary>
    /// Whether the cluster finds out by itself that a silent member is gone for good, so that locks and sessions no longer wait for it.
    /// Default: true. A member is gone when a file, a URL, <see cref="FindSeeds"/> or a DNS name with <see cref="TrustDnsSeeds"/> has
    /// stopped listing it, when its address on this machine refuses connections, or when another member has its address. Turn this off if
    /// a cut-off instance can get an outdated list of seeds for more than 30 s. A lost majority then needs
    /// <c>DistCacheCluster.ForgetAsync</c>.
    /// </summary>
    public bool DetectGoneMembers { get; set; } = true;

    /// <summary>
    /// Whether a member is gone when the DNS names in <see cref="Seeds"/> have stopped listing it. Default: true in Kubernetes, which sets
    /// the environment variable <c>KUBERNETES_SERVICE_HOST</c>, and false elsewhere. Turn this on only if both sides of a network
    /// partition get the same answers, as with Docker Compose or Amazon ECS. With Docker Swarm they do not, and a lock would get two
    /// holders.
    /// </summary>
    public bool? TrustDnsSeeds { get; set; }

    /// <summary>
    /// Whether reads and writes between two nodes use DistCache's own framing of gRPC, which takes much less CPU time than Grpc.Net.Client
    /// and Kestrel. Default: true. A node falls back to these libraries by itself behind a proxy for HTTP/2, and for a peer without it.
    /// </summary>
    public bool LeanCarrier { get; set; } = true;

    /// <summary>
    /// The longest time that the start of the host, or the first use of the cache, waits for the cluster. 0 to 5 minutes. Default: 5 s.
    /// </summary>
    public TimeSpan JoinTimeout { get; set; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How long a stopping node waits until it has handed over its entries. 0 to 10 minutes. Default: 10 s. If the application sets this
    /// option, even to 10 s, the value limits the whole hand-over. Otherwise it limits only the time without progress. In both cases the
    /// hand-over ends shortly before the host's own limit (<c>HostOptions.ShutdownTimeout</c>).
    /// </summary>
    /// <remarks>
    /// While the option is not set, it returns 10 s and one tick (100 ns). Assigning that value leaves the option unset, so options can be
    /// copied.
    /// </remarks>
    public TimeSpan LeaveTimeout { get; set; } = UnsetLeaveTimeout;

    // The value that the application has given to LeaveTimeout, in code or in its configuration.
    internal TimeSpan? ExplicitLeaveTimeout => LeaveTimeout == UnsetLeaveTimeout ? null : LeaveTimeout;

    // Takes back the options that only a node with a port can use.
    internal void MakeLocal()
    {
        (Listen, Advertise, SeedFinder, Authentication, Encryption, Role) = (null, null, null, null, null, ClusterRole.Server);
        Seeds.Clear();
        AcceptedSecrets.Clear();
        Tls.TurnOff();
    }
}

/// <summary>How quickly a member that does not respond is declared dead. Faster detection costs more messages.</summary>
public enum ClusterProfile
{
    /// <summary>One probe a second. Detects the silent loss of a node in about six seconds, and tolerates busy hosts.</summary>
    Lan,

    /// <summary>Two probes a second. Detects the silent loss of a node in about three seconds.</summary>
    Fast,
}
