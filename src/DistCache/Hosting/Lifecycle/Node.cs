using System.Collections.Concurrent;
using System.Reflection;
using System.Text;
using DistCache.Caches;
using DistCache.Diagnostics;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Hybrid;
using DistCache.Membership;
using DistCache.Messaging;
using DistCache.Near;
using DistCache.Persistence;
using DistCache.Protocol;
using DistCache.Restart;
using DistCache.Sources;
using DistCache.Storage;
using DistCache.Transport;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Creates the parts of a node and connects them. Implements how a node joins, leaves and stops; <see cref="NodeLife"/> decides when. The constructor opens no port and
/// starts no thread or timer. Before its start, and always without a port, a node is a cluster of one.
/// </summary>
internal sealed class Node : IPeerHandler, IAsyncDisposable, IDisposable
{
    /// <summary>How often a node whose ports are all in use tries them again.</summary>
    private static readonly TimeSpan PortRetryInterval = TimeSpan.FromSeconds(1);

    /// <summary>How often a stopping node checks whether all operations have ended.</summary>
    private static readonly TimeSpan DrainPoll = TimeSpan.FromMilliseconds(5);

    /// <summary>How long a stopping node waits for changes that were cancelled. An answer takes a millisecond, unless its leader is silent.</summary>
    private static readonly TimeSpan LongestWaitForReleases = TimeSpan.FromSeconds(1);

    private readonly DistCacheOptions _options;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private readonly EntryStore _store;
    private readonly EntryStore? _nearStore;
    private readonly CacheEngine _engine;
    private readonly MessageBus _messages;
    private readonly PeerTransport _transport;
    private readonly SeedHashes _seedHashes;
    private readonly WarmStart? _warmStart;
    private readonly SemaphoreSlim _viewFollowed = new(0);
    private volatile GossipLoop? _gossip;
    private volatile MembershipView? _followed;
    private volatile bool _hasJoined;
    private bool _hasAnnouncedLeave;
    private volatile HandOver? _handOver;
    private bool _isStopped;
    private long? _stopBeganAt;
    private TimeSpan _timeBeforeLeave;

    /// <param name="options">The validated options.</param>
    /// <param name="applicationTime">The clock for the expiration of entries. An application's tests may stop or move it.</param>
    /// <param name="time">The clock for everything else: versions, timers and network timeouts. Always the system's, except in tests of the node itself.</param>
    /// <param name="loggers">The application's logger factory.</param>
    /// <param name="application">The application's name; null for that of the program.</param>
    /// <param name="disk">Stands in for the folder in tests of the node itself.</param>
    public Node(
        IOptions<DistCacheOptions> options,
        TimeProvider applicationTime,
        TimeProvider time,
        ILoggerFactory? loggers = null,
        string? application = null,
        IDisk? disk = null
    )
    {
        _options = options.Value;
        HasPort = _options.Cluster.Listen is not null && BuildTool.Name is null;
        _time = time;
        _logger = new SafeLogger((loggers ?? NullLoggerFactory.Instance).CreateLogger("DistCache"), Events);

        ReplacedOptions.Warn(_options, _logger);
        MemoryBudget.WarnIfUnused(_options, _logger);
        MemoryBudgetCheck.Run(_options.Memory.SizeLimit, _logger);

        // Without a port there are no peers that could bring a removed entry back, so no tombstones are needed.
        var lifetime = !HasPort ? TimeSpan.Zero : _options.Replication.TombstoneLifetime;
        var lifetimeClock = applicationTime == time ? time : new LifetimeClock(applicationTime);
        var (taken, forCopies) = HasPort ? MemoryBudget.Of(_options) : default;
        _nearStore = forCopies > 0 ? new EntryStore(forCopies, Eviction.Lru, lifetimeClock) : null;
        var forObjects = MemoryBudget.ForObjects(_options, taken);
        _store = new EntryStore(
            _options.Memory.SizeLimit - taken - forObjects,
            _options.Memory.Eviction,
            lifetimeClock,
            _logger,
            tombstoneLifetime: lifetime
        );
        var clock = new HybridClock(time);
        var secret = _options.Cluster.SharedSecret is { } text ? Encoding.UTF8.GetBytes(text) : null;
        var tls = _options.Cluster.Tls is { IsOn: true } set ? new TlsCredentials(set, time, _logger) : null;
        _seedHashes = new SeedHashes([.. _options.Cluster.Seeds], time);
        var settings = new TransportSettings(_options.Cluster.Name)
        {
            Secret = secret,
            Features =
                PeerFeatures.Batches
                | PeerFeatures.Changes
                | PeerFeatures.NearCopies
                | (_options.Persistence.Folder is null ? PeerFeatures.None : PeerFeatures.Persistence),
            Tls = tls,
            Application = Shorten(application ?? Assembly.GetEntryAssembly()?.GetName().Name ?? ""),
            IsClusterNamed = _options.Cluster.Name != ClusterOptions.DefaultName,
            ResolveSeeds = _seedHashes.ResolveAsync,
            SeedHashes = () => _seedHashes.Current,
            IsServing = () => _hasJoined && !_hasAnnouncedLeave && !_isStopped,
        };
        _transport = new PeerTransport(settings, () => Identity, clock, this, time, _logger);
        var heartbeatTime = time == TimeProvider.System ? new DedicatedThreadTimeProvider() : time;
        _engine = new CacheEngine(
            NodeMembership.Alone(_options, time),
            _store,
            _transport,
            clock,
            lifetimeClock,
            heartbeatTime,
            Random.Shared,
            _options.Replication,
            _logger,
            () => _gossip!.ResetAndRejoin(),
            () => _gossip is { IsRejected: true },
            (peer, token) => _gossip?.ExchangeAsync(peer, token) ?? default,
            reason => DistributedCache.Unanswered(_options.Replication, reason),
            hasNearCopies: HasPort
        );
        _engine.Near = new NearCopies(
            _engine.Routing,
            _engine.NearDirectory,
            _engine.PeerClient,
            _nearStore,
            lifetimeClock,
            _options.Near.Expiration
        );

        if (HasPort && _options.Persistence.Folder is { } folder)
        {
            var log = new DiskLog(
                disk ?? new FolderDisk(Path.GetFullPath(folder)),
                time,
                Random.Shared,
                _options.Cluster.Name,
                settings.Application,
                () => SnapshotSource.Read(_store),
                _logger
            );
            _engine.WarmStart = _warmStart = new WarmStart(_engine, log, _store, clock, time, _logger);
        }

        var cache = new DistributedCache(_engine.Routing, _store, _engine.Reads, _engine.Writes, clock, lifetimeClock, _options, _logger);
        Cache = new InstrumentedCache(cache, new StartGate(_options));
        Items = new VersionedCache(Cache, cache, _engine.Entries, _engine.Changes, _engine.Locks, _engine.Cleaner, lifetimeClock);
        ApplicationCache =
            _options.Replication.OnWriteFailure == OnWriteFailure.Ignore
                ? new InstrumentedCache(cache, Cache.Gate, new IgnoredWrites(time, _logger))
                : Cache;
        var objects = new ObjectMemory(forObjects);
        Hybrid = MakeHybridStore(ApplicationCache);
        SourceStore = MakeHybridStore(Cache);
        AbandonedWrites = new AbandonedWrites(_engine.Routing, _store, clock, AbandonedWrites.OldAge);
        _messages = new MessageBus(_engine, time, _options.Replication.Timeout, _logger);
        Cluster = new DistCacheCluster(_engine, _messages, Cache.Gate.WaitToWriteAsync, _logger);
        Imbalance = new ImbalanceDetector(_engine, _store, time, _logger);
        Metrics.Nodes.Add(this, Read);

        HybridStore MakeHybridStore(InstrumentedCache writes) =>
            new(
                writes,
                _engine,
                _store.Cleared.Tags,
                clock,
                Cache.Gate.WaitToReadAsync,
                objects,
                lifetimeClock,
                applicationTime == TimeProvider.System,
                _options.Memory.MaximumKeyBytes,
                _options.Memory.MaximumValueBytes,
                _options.Hybrid,
                _logger
            );
    }

    public InstrumentedCache Cache { get; }

    public VersionedCache Items { get; }

    /// <summary>The same cache as the application sees it.</summary>
    public InstrumentedCache ApplicationCache { get; }

    public HybridStore Hybrid { get; }

    /// <summary>The same for values that come from databases.</summary>
    public HybridStore SourceStore { get; }

    public AbandonedWrites AbandonedWrites { get; }

    public DistCacheCluster Cluster { get; }

    /// <summary>The numbers of the near copies; null if this node keeps none.</summary>
    public MemoryStatistics? NearStatistics => _nearStore?.Statistics;

    /// <summary>For benchmarks of the node's parts.</summary>
    public CacheEngine Engine => _engine;

    public EntryStore Store => _store;

    public ILogger Logger => _logger;

    /// <summary>The last lines that this node has logged.</summary>
    public RecentEvents Events { get; } = new();

    /// <summary>The operations of this process, while a dashboard asks for them.</summary>
    public OperationRecorder Operations { get; } = new();

    /// <summary>The databases behind the cache.</summary>
    public ConcurrentQueue<ISource> Sources { get; } = new();

    public ImbalanceDetector Imbalance { get; }

    public DistCacheOptions Options => _options;

    /// <summary>The node opens a port and joins a cluster. False for a local cache.</summary>
    public bool HasPort { get; }

    /// <summary>Why the seeds led to no other node; null if they lead only to this one.</summary>
    public string? SeedProblem => _gossip?.SeedProblem;

    /// <summary>What the start waits for; null without saved entries, and after the start.</summary>
    public string? StartProgress => _warmStart?.Progress;

    /// <summary>Why entries are no longer written to disk; null if they are, or are not meant to be.</summary>
    public string? DiskProblem => _warmStart?.DiskProblem;

    /// <summary>Says that the disk hangs, while it does.</summary>
    public string? DiskStall => _warmStart?.DiskStall;

    private NodeIdentity Identity => _gossip?.Self ?? _engine.Routing.Current.View.Self.Record.Identity;

    /// <summary>Opens the port and joins the cluster. Does nothing for a local cache.</summary>
    /// <exception cref="PortTakenException">All ports are in use. Nothing has happened yet, so the node can be started again.</exception>
    /// <exception cref="IOException">The port cannot be opened for another reason.</exception>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        if (!HasPort)
        {
            return;
        }

        var bound = await PeerPort
            .OpenAsync(PeerAddressRange.Parse(_options.Cluster.Listen!), ListenAsync, cancellationToken)
            .ConfigureAwait(false);
        if (IsOpen(_options.Cluster, bound))
        {
            Log.OpenPort(_logger, bound);
        }

        _warmStart?.Open();
        var gossip = await NodeMembership.CreateAsync(_options, bound, _transport, _time, _logger, cancellationToken).ConfigureAwait(false);
        gossip.ViewChanged += Follow;
        Follow(gossip.View);
        _engine.PeerClient.Heard += gossip.Heard;
        _engine.Start();
        _gossip = gossip;
        await gossip.JoinAsync(cancellationToken).ConfigureAwait(false);
        await FollowToEndAsync(gossip, cancellationToken).ConfigureAwait(false);
        await (
            _warmStart?.RunAsync(_options.Cluster.JoinTimeout, cancellationToken)
            ?? new StartBarrier(_engine, _time).WaitAsync(hasRead: false, cancellationToken)
        ).ConfigureAwait(false);

        _engine.Open();
        await _engine.GreetAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        await _engine.Cleaner.LearnAsync(cancellationToken).ConfigureAwait(false);
        _hasJoined = true;
        Imbalance.Start();
        var seeds =
            _options.Cluster.Seeds.Count == 0
                ? "none"
                : string.Join(", ", _options.Cluster.Seeds.Select(CombinedSeedSource.WithoutSecrets));
        Log.NodeStarted(_logger, Identity, bound, _options.Cluster.Name, seeds, Cluster.View.Members.Length);
    }

    /// <summary>Waits before the next attempt to start. Ends early, without an exception, when cancelled.</summary>
    public async Task WaitForPortAsync(CancellationToken cancellationToken) =>
        await Task.Delay(PortRetryInterval, _time, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>The host has begun to stop. What it does before <see cref="LeaveAsync"/> counts against its shutdown timeout too.</summary>
    public void NoteStop() => _stopBeganAt ??= _time.GetTimestamp();

    /// <summary>Announces that this node leaves, and begins to hand over its entries.</summary>
    /// <param name="limit">The longest time to wait for the hand-over, which continues in the background after that.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    public async Task LeaveAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        if (_gossip is not { } gossip || _isStopped)
        {
            return;
        }

        _timeBeforeLeave = _stopBeganAt is { } beganAt ? _time.GetElapsedTime(beganAt) : TimeSpan.Zero;
        var handOver = new HandOver(_engine, _store, _options.Cluster, _time, _logger);
        _hasAnnouncedLeave = true;
        _warmStart?.Leave();
        await gossip.LeaveAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // Under the slot map from before the announcement this node would seem to have nothing to hand over.
        await FollowToEndAsync(gossip, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (_warmStart is not { KeepsEntries: true })
        {
            handOver.Begin();
        }

        _handOver = handOver;
        await handOver.WaitAsync(limit, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Continues to wait for the hand-over, until <paramref name="limit"/> after the stop began.</summary>
    public Task FinishHandOverAsync(TimeSpan limit, CancellationToken cancellationToken) =>
        _handOver is { } handOver && !_isStopped ? handOver.WaitAsync(limit - _timeBeforeLeave, cancellationToken) : Task.CompletedTask;

    /// <summary>
    /// Rejects new operations, waits for the running ones, announces that this node has left, and closes the port. After that reads are not answered and writes are
    /// rejected, because no other node would learn of them. A node that is alone continues as a local cache.
    /// </summary>
    /// <param name="limit">The longest time to wait for running operations.</param>
    public async Task StopAsync(TimeSpan limit)
    {
        _messages.Stop();
        Imbalance.Stop();
        var isHandedOver = false;
        if (_gossip is { } gossip && !Interlocked.Exchange(ref _isStopped, true))
        {
            // The stop may have cancelled a call that was taking a lock. Its release waits behind it, and must begin before the node refuses.
            await _engine
                .Writes.Order.WaitForAllAsync()
                .WaitAsync(limit < LongestWaitForReleases ? limit : LongestWaitForReleases, _time)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _engine.Close();
            _engine.Writes.HasSaved = _warmStart is not null;
            await DrainAsync(limit).ConfigureAwait(false);

            // Only now: callers may have written since the hand-over, while the others stopped as well.
            isHandedOver = _handOver is { IsComplete: true };
            _handOver?.Report();
            if (_hasAnnouncedLeave)
            {
                await gossip.LeftAsync(CancellationToken.None).ConfigureAwait(false);
            }

            _engine.Stop();
            await gossip.DisposeAsync().ConfigureAwait(false);
            gossip.ViewChanged -= Follow;
        }

        await (_warmStart?.CloseAsync(isHandedOver) ?? Task.CompletedTask).ConfigureAwait(false);
        await _transport.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>Makes a stopped node a local cache. Removes all entries, because the cluster changes them without this node.</summary>
    public void GoOnAlone()
    {
        // The second call removes entries that were being written during the first.
        _store.Clear();
        _store.Clear();
        _engine.Writes.HasSaved = false;
        _engine.Routing.Update(NodeMembership.Alone(_options, _time));
    }

    /// <inheritdoc/>
    public ValueTask<PeerReply> HandleAsync(NodeIdentity from, PeerRequest request, CancellationToken cancellationToken) =>
        (
            request is StatusRequest status
                ? new ValueTask<PeerReply>(NodeStatus.Read(this, status.EventsAfter).ToReply())
                : default(ValueTask<PeerReply>?)
        )
        ?? _engine.Handle(from, request)
        ?? (_messages.Handle(request) is { } reply ? new ValueTask<PeerReply>(reply) : default(ValueTask<PeerReply>?))
        ?? _gossip?.HandleAsync(from, request, cancellationToken)
        ?? new ValueTask<PeerReply>(new PeerFault(FaultKind.Failed, "This node is starting."));

    /// <summary>The current numbers for metrics and health checks.</summary>
    public NodeStatistics Read()
    {
        var memory = _store.Statistics;
        var routing = _engine.Routing.Current;
        return new NodeStatistics(
            routing.View.Self.Name.ToString(),
            memory.Entries,
            memory.Tombstones,
            memory.TombstoneBytes,
            memory.Bytes + (_nearStore?.Statistics.Bytes ?? 0),
            _options.Memory.SizeLimit,
            [.. routing.View.Members.Select(member => member.State)],
            routing.Import.PendingSlots().Count,
            _nearStore?.Statistics.Hits ?? 0
        );
    }

    public async ValueTask DisposeAsync()
    {
        Metrics.Nodes.Remove(this);
        Operations.Dispose();
        Cache.Dispose();
        await StopAsync(TimeSpan.MaxValue).ConfigureAwait(false);
        _store.Dispose();
        _nearStore?.Dispose();
    }

    /// <summary>A host stops before its provider is disposed synchronously, so this normally does not block.</summary>
    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    private async Task<PeerAddress> ListenAsync(PeerAddress address, CancellationToken cancellationToken)
    {
        var resolving = _seedHashes.ResolveAsync();
        if (_options.Cluster.Name == ClusterOptions.DefaultName)
        {
            // Every node that connects judges this one by them.
            await resolving.WaitAsync(cancellationToken).ConfigureAwait(false);
        }

        return await _transport.StartAsync(address, cancellationToken).ConfigureAwait(false);
    }

    private void Follow(MembershipView view)
    {
        try
        {
            _engine.Routing.Update(view);
        }
        finally
        {
            _followed = view;
            _viewFollowed.Release();
        }
    }

    /// <summary>
    /// Waits until the routing includes the members that the join found. Without this:
    /// <list type="number">
    /// <item>thread A learns of a member and starts to build a new slot map;</item>
    /// <item>thread B notices that the node has joined;</item>
    /// <item>a first read comes before A has finished. This node still considers itself the whole cluster and returns a miss.</item>
    /// </list>
    /// </summary>
    private async Task FollowToEndAsync(GossipLoop gossip, CancellationToken cancellationToken)
    {
        while (!ReferenceEquals(_followed, gossip.View))
        {
            await _viewFollowed.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Waits for running operations. Each ends within its own timeout, if its caller takes the result.</summary>
    private async Task DrainAsync(TimeSpan limit)
    {
        var started = _time.GetTimestamp();
        var longest = _options.Replication.Timeouts.LongestOperation(_options.Memory.MaximumValueBytes);
        while (!_engine.IsIdle && _time.GetElapsedTime(started) < (longest < limit ? longest : limit))
        {
            await Task.Delay(DrainPoll, _time).ConfigureAwait(false);
        }
    }

    /// <summary>True if other machines may reach the port and clients need not authenticate.</summary>
    internal static bool IsOpen(ClusterOptions cluster, PeerAddress bound) =>
        !AdvertisedAddress.IsLoopback(bound)
        && cluster is { SharedSecret: null } and not { Tls: { IsOn: true, RequireClientCertificate: true } };

    /// <summary>To what a Hello has room for. Each character takes at most three bytes.</summary>
    private static string Shorten(string application)
    {
        const int Maximum = TransportLimits.ApplicationNameBytes / 3;
        return application.Length <= Maximum
            ? application
            : application[..(char.IsHighSurrogate(application[Maximum - 1]) ? Maximum - 1 : Maximum)];
    }
}
