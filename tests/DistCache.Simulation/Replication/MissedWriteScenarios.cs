using DistCache.Protocol;
using DistCache.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>Each server owns every key, so none can stand in. An owner that has missed writes must not use its old copies.</summary>
[Category("Slow")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class MissedWriteScenarios : IDisposable
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);
    private static readonly string[] Keys = [.. Enumerable.Range(0, 24).Select(static number => $"key{number}")];

    private CacheCluster _cluster = null!;

    private SimulatedNode Writer => _cluster.Nodes[0];

    private SimulatedNode Absent => _cluster.Nodes[1];

    private SimulatedNetwork Network => _cluster.Members.Network;

    public void Dispose() => _cluster.Dispose();

    /// <summary>The owner does not notice a cut link as it notices its own pause.</summary>
    [Test]
    public void Owner_AfterABriefOutage_ReturnsNoOlderValueAndRecovers([Values] bool overflowsHints, [Values] bool isPaused)
    {
        Start();
        MissWrites(isPaused, overflowsHints, () => Keys.Select(key => CacheOf(Writer).WriteAsync(key, 2)));

        for (var round = 0; round < 100; round++)
        {
            Assert.That(ReadEverywhere(), Is.All.EqualTo(2), _cluster.Simulation.Describe);
            _cluster.Simulation.Run(Second / 20);
        }

        Assert.That(Keys.Select(key => CacheOf(Absent).Held(key)?.Value), Is.All.EqualTo(2));
        Assert.That(Keys.Select(key => CacheOf(Absent).ReadAsync(key).IsCompleted), Is.All.True, "It answers from its memory again.");
    }

    [Test]
    public void Primary_AfterABriefOutage_CountsOnFromTheLatestValue([Values] bool overflowsHints, [Values(0, 3)] int secondsLater)
    {
        Start();
        var keys = Array.FindAll(Keys, key => _cluster.OwnersOf(key, Writer)[0] == Absent);
        Assert.That(Await(keys.Select(key => SetCounterAsync(key, 1))), Is.Not.Empty);
        MissWrites(isPaused: false, overflowsHints, () => keys.Select(key => CacheOf(Writer).WriteAsync(CounterKey(key), null)));
        _cluster.Simulation.Run(secondsLater * Second);

        Assert.That(Await(keys.Select(key => SetCounterAsync(key, 10))), Is.All.EqualTo(10), _cluster.Simulation.Describe);

        Task<long> SetCounterAsync(string key, int by) => CacheOf(Writer).Caches.Items.IncrementAsync(CounterKey(key), by).AsTask();

        static string CounterKey(string key) => $"{{{key}}}counter";
    }

    [Test]
    public void Owner_WhoseHintsAreSlowToArrive_ReturnsNoOlderValue()
    {
        Start();
        CacheOf(Absent).Intercept = static request => request is ReplicateRequest ? new PeerFault(FaultKind.TimedOut, "Lost.") : null;
        MissWrites(isPaused: false, overflowsHints: false, () => Keys.Select(key => CacheOf(Writer).WriteAsync(key, 2)));

        for (var round = 0; round < 20; round++)
        {
            Assert.That(ReadEverywhere(), Is.All.EqualTo(2), _cluster.Simulation.Describe);
            _cluster.Simulation.Run(Second / 20);
        }
    }

    /// <summary>A failed condition stores nothing, so no replica would reject it.</summary>
    [Test]
    public void Primary_ThatHasMissedARemoval_DoesNotFailAConditionOnItsOldCopy()
    {
        Start();
        var key = Enumerable.Range(0, 100).Select(static i => $"other{i}").First(key => _cluster.OwnersOf(key, Writer)[0] == Absent);
        Assert.That(Await([CacheOf(Writer).WriteAsync(key, 1)]), Is.All.True);
        CacheOf(Absent).Intercept = static request => request is ReplicateRequest ? new PeerFault(FaultKind.TimedOut, "Lost.") : null;
        MissWrites(isPaused: false, overflowsHints: false, () => [CacheOf(Writer).WriteAsync(key, null)]);
        _cluster.Simulation.Run(Second);
        Assert.That(CacheOf(Absent).Held(key)?.Value, Is.EqualTo(1));

        var add = CacheOf(Absent).Caches.Items.TrySetAsync(key, new byte[4], CacheVersion.None).AsTask();

        Assert.That(Await([add]), Is.All.Not.Null);
    }

    [Test]
    public void Primary_BehindOneCutLink_AnswersAnAtomicOperationThatStoresNothing()
    {
        Start();
        var key = Array.Find(Keys, key => _cluster.OwnersOf(key, Writer)[0] == Absent)!;
        _cluster.Members.Cut([Writer], [Absent]);
        Assert.That(Await(Keys.Select(each => CacheOf(Writer).WriteAsync(each, 2))), Is.All.True);
        _cluster.Simulation.Run(3 * Second);

        var add = CacheOf(_cluster.Nodes[2]).Caches.Items.TrySetAsync(key, new byte[4], CacheVersion.None).AsTask();

        _cluster.Simulation.RunUntil(() => add.IsCompleted, Second, "the primary answers");
        Assert.That(add.Result, Is.Null);
    }

    [Test]
    public void Writer_ThatIsCutOffFromAll_TakesNoLeaseAway()
    {
        Start();
        var requests = 0;
        Network.Sent = (_, message) => requests += message is StampedRequest { Request: MissedWritesRequest } ? 1 : 0;
        _cluster.Members.Isolate(Writer);
        Await(Keys.Select(key => CacheOf(Writer).WriteAsync(key, 2)));
        _cluster.Simulation.RunUntil(
            () => _cluster.Nodes.Skip(1).All(node => Membership.Cluster.StateOf(Writer, node) == MemberState.Suspect),
            5 * Second,
            "the writer suspects all others"
        );
        requests = 0;

        _cluster.Simulation.Run(Second);

        Assert.That(requests, Is.Zero);
    }

    /// <summary>The client's write is at three of five owners. The two others are no proof of the latest value.</summary>
    [Test]
    public void Read_BesideAClientThatWaitsForAMajority_DoesNotRelyOnAMinority()
    {
        _cluster = new CacheCluster(5, options: new ReplicatedLayout(5, 4).Options, profile: ClusterProfile.Lan).Form();
        _cluster.Reconfigure(new());
        var client = _cluster.AddServer();
        client.IsClient = true;
        client.Start();
        _cluster.Settle();
        var owners = _cluster.OwnersOf(Keys[0], Writer);
        Await([CacheOf(client).WriteAsync(Keys[0], 1)]);
        _cluster.Simulation.Run(Second);
        Array.ForEach(owners[3..], static owner =>
            CacheOf(owner).Intercept = static request => request is ReplicateRequest ? new PeerFault(FaultKind.TimedOut, "Lost.") : null
        );
        Assert.That(Await([CacheOf(client).WriteAsync(Keys[0], 2)]), Is.All.True);
        Array.ForEach(owners[..3], static owner => owner.Pause());

        var read = CacheOf(owners[4]).ReadAsync(Keys[0]);
        _cluster.Simulation.Run(Second / 3);
        owners[2].Resume();

        Assert.That(Await([read]), Is.All.EqualTo((true, 2)));
    }

    private void Start()
    {
        _cluster = new CacheCluster(4, options: new ReplicatedLayout(4, 3).Options, profile: ClusterProfile.Lan).Form();
        Assert.That(Await(Keys.Select(key => CacheOf(Writer).WriteAsync(key, 1))), Is.All.True);
        for (var round = 0; round < 20; round++)
        {
            ReadEverywhere();
            _cluster.Simulation.Run(Second / 20);
        }
    }

    private void MissWrites(bool isPaused, bool overflowsHints, Func<IEnumerable<Task<bool>>> write)
    {
        if (isPaused)
        {
            Absent.Pause();
        }
        else
        {
            _cluster.Members.Isolate(Absent);
        }

        var filler = Enumerable.Range(0, 100).Select(static i => $"{{{i}}}").First(tag => _cluster.OwnersOf(tag, Writer)[0] == Writer);
        foreach (var some in Enumerable.Range(0, overflowsHints ? HintedHandoff.MaximumHints : 1_000).Chunk(1_000))
        {
            Await(some.Select(number => CacheOf(Writer).WriteAsync(filler + number, 0)));
        }

        Assert.That(Await(write()), Is.All.True);
        Assert.That(Membership.Cluster.Find(Writer, Absent)!.IsLive, "The outage is too brief for the owner to be declared dead.");
        Network.Heal();
        if (isPaused)
        {
            Absent.Resume();
        }
        else
        {
            // An owner that reaches no arbiter assumes a partition, and serves its own copies until one answers again.
            Await(Keys.Select(CacheOf(Absent).ReadAsync));
            _cluster.Simulation.Run(Second / 4);
        }
    }

    private IEnumerable<int?> ReadEverywhere() =>
        Await(_cluster.Nodes.SelectMany(static node => Keys.Select(CacheOf(node).ReadAsync))).Select(static read => read.Value);

    private T[] Await<T>(IEnumerable<Task<T>> calls)
    {
        var all = Task.WhenAll(calls);
        _cluster.Simulation.RunUntil(() => all.IsCompleted, 10 * Second, "the calls end");
        return all.GetAwaiter().GetResult();
    }
}
