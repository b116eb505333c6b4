using DistCache.Simulation.Replication;
using DistCache.Web;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Simulation.Changes;

/// <summary>Both owners of a session go away for so long that the cluster declares them dead, and a request stores a value meanwhile.</summary>
internal sealed class SessionOutageScenarios
{
    private const string Key = "session";

    private static readonly TimeSpan Outage = TimeSpan.FromSeconds(15);

    private CacheCluster _cluster = null!;
    private SimulatedNode _caller = null!;
    private SimulatedNode[] _owners = null!;
    private bool _isDecorated;

    [TearDown]
    public void DisposeCluster() => _cluster.Dispose();

    [Test]
    public void Save_WhileTheOwnersAreSilent_DoesNotReplaceTheSession(
        [Values(3, 5)] int servers,
        [Values] bool isClient,
        [Values] bool isDecorated
    )
    {
        Form(servers, isClient, isDecorated);
        Array.ForEach(_owners, static owner => owner.Pause());
        _cluster.Simulation.Run(Outage);

        Assert.Throws<DistCacheUnavailableException>(() => Request(static session => session.SetString("seen", "1")));
        Request(static session => session.SetString("cart", "new"), key: $"{{{Key}}}of a new visitor", isNew: true);

        Return();
        Assert.That(Request(static session => session.SetString("seen", "1")), Is.EquivalentTo(["cart", "seen"]));
    }

    [Test]
    public void Clear_WhileTheOwnersAreSilent_StaysInForce([Values] bool isDecorated)
    {
        Form(servers: 3, isClient: false, isDecorated);
        Array.ForEach(_owners, static owner => owner.Pause());
        _cluster.Simulation.Run(Outage);

        Request(static session => session.Clear());

        Return();
        Assert.That(Request(static _ => { }), Is.Empty);
    }

    [Test]
    public void Save_AfterTheOwnersHaveCrashed_BeginsANewSession()
    {
        Form(servers: 3, isClient: false, isDecorated: false);
        Array.ForEach(_owners, static owner => owner.Crash());
        _cluster.Simulation.Run(Outage);

        Request(static session => session.SetString("seen", "1"));

        Assert.That(Request(static _ => { }), Is.EqualTo(["seen"]));
    }

    private void Form(int servers, bool isClient, bool isDecorated)
    {
        (_cluster, _isDecorated) = (new CacheCluster(servers, clients: isClient ? 1 : 0).Form(), isDecorated);
        _owners = _cluster.OwnersOf(Key, _cluster.Nodes[0]);
        _caller = _cluster.Nodes.Except(_owners).Last();
        Request(static session => session.SetString("cart", "full"), isNew: true);
    }

    private void Return()
    {
        Array.ForEach(_owners, static owner => owner.Resume());
        _cluster.Settle();
    }

    /// <summary>Returns the keys that the session has at the end of the request.</summary>
    private string[] Request(Action<ISession> use, string key = Key, bool isNew = false)
    {
        var process = CacheCluster.CacheOf(_caller);
        var store = new SessionStore(
            process.Caches.Strict,
            _isDecorated ? null : process.Caches.Items,
            hidesReadFailures: false,
            process.Engine.Seams.Time,
            NullLoggerFactory.Instance,
            NullLogger.Instance
        );
        var session = store.Create(key, TimeSpan.FromMinutes(20), Timeout.InfiniteTimeSpan, static () => true, isNew);
        Await(session.LoadAsync());
        use(session);
        Await(session.CommitAsync());
        return [.. session.Keys];
    }

    private void Await(Task call)
    {
        _cluster.Simulation.RunUntil(() => call.IsCompleted, TimeSpan.FromSeconds(10), "the call ends");
        call.GetAwaiter().GetResult();
    }
}
