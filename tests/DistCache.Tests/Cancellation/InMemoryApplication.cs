using DistCache.Caches;
using DistCache.Engine;
using DistCache.Hybrid;
using DistCache.Serialization;
using DistCache.Sources;
using DistCache.Tests.Replication;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Tests.Cancellation;

/// <summary>What an application gets from a node, on top of an <see cref="InMemoryNode"/>: so a test can hold each single message.</summary>
internal sealed class InMemoryApplication
{
    /// <summary>Leases last this long, so that a lock or claim which is free again was released and has not just expired.</summary>
    public static readonly TimeSpan Lease = TimeSpan.FromMinutes(20);

    private static readonly IServiceScopeFactory Scopes = new ServiceCollection()
        .BuildServiceProvider()
        .GetRequiredService<IServiceScopeFactory>();
    private static readonly SerializerTable Serializers = SerializerTable.Default;

    private readonly HybridStore _store;
    private readonly TimeProvider _time;

    public InMemoryApplication(InMemoryCluster cluster, InMemoryNode node)
    {
        var options = new DistCacheOptions();
        options.Cluster.Listen = node.Address.ToString();
        options.Replication.OnReadFailure = cluster.Options.OnReadFailure;
        options.Replication.MinimumMembers = cluster.Options.MinimumMembers;
        options.Hybrid.MaximumWait = 2 * Lease;
        node.Unanswered = reason => DistributedCache.Unanswered(options.Replication, reason);
        (Node, _time) = (node, cluster.Time);

        var engine = node.Engine;
        var inner = new DistributedCache(
            engine.Routing,
            node.Store,
            engine.Reads,
            engine.Writes,
            node.Clock,
            _time,
            options,
            NullLogger.Instance
        );
        var plain = new InstrumentedCache(inner, new StartGate(options));
        Plain = plain;
        Items = new VersionedCache(plain, inner, engine.Entries, engine.Changes, engine.Locks, engine.Cleaner, _time);
        _store = new HybridStore(
            plain,
            engine,
            node.Store.Cleared.Tags,
            node.Clock,
            plain.Gate.WaitToReadAsync,
            new ObjectMemory(0),
            _time,
            hasSystemTime: false,
            options.Memory.MaximumKeyBytes,
            options.Memory.MaximumValueBytes,
            options.Hybrid,
            NullLogger.Instance
        );
        Hybrid = new ClusterHybridCache(_store, Serializers, "hybrid:", new LossWarning(NullLogger.Instance));
    }

    public InMemoryNode Node { get; }

    public IDistributedCache Plain { get; }

    public VersionedCache Items { get; }

    public HybridCache Hybrid { get; }

    public static InMemoryApplication[] On(InMemoryCluster cluster) =>
        [.. cluster.Nodes.Select(node => new InMemoryApplication(cluster, node))];

    /// <summary>Adds the source "rows", as <c>AddSourcedCache</c> does.</summary>
    public SourcedCache<string, string> AddSource(
        SourceWrite write,
        RowTable table,
        Action<SourceOptions>? configure = null,
        TimeProvider? commitTime = null
    )
    {
        var options = new SourceOptions
        {
            Write = write,
            SaveTimeout = Lease,
            Expiration = 10 * Lease,
        };
        configure?.Invoke(options);
        var records = Items.RecordsWithPrefix("rows:");
        return new SourcedCache<string, string>(
            "rows",
            new ClusterHybridCache(
                _store,
                Serializers,
                "source/rows:",
                new LossRefusal("rows", new HashSet<string>(), NullLogger.Instance)
            ),
            new CachedRows(_store, "source/rows:"),
            Serializers.Get<string>(),
            new SourceCalls<string, string>(
                Scopes,
                (_, _, _) => new(table.Row),
                (_, _, row, version, _) => table.SaveAsync(row, version),
                null
            ),
            options,
            commitTime ?? _time,
            NullLogger.Instance,
            (save, forget) =>
                new SourceWriter(
                    "rows",
                    records,
                    records.IsAbsentAsync,
                    save,
                    forget,
                    () => _store.Self,
                    options,
                    _time,
                    NullLogger.Instance
                )
        );
    }
}

/// <summary>A table of one row, which is written only over a lower version. A commit that was sent cannot be called back.</summary>
internal sealed class RowTable
{
    private readonly Lock _lock = new();
    private CacheVersion _version;
    private volatile string _row = "first";

    public string Row => _row;

    public Func<Task> BeforeCommit { get; set; } = static () => Task.CompletedTask;

    public async ValueTask SaveAsync(string row, CacheVersion version)
    {
        await BeforeCommit();
        lock (_lock)
        {
            (_row, _version) = version > _version ? (row, version) : (_row, _version);
        }
    }
}
