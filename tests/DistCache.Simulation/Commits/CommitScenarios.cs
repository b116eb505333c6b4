using System.Text;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Commits;

/// <summary>Commits beside other writers, stalled owners, full memory and torn files.</summary>
public sealed class CommitScenarios
{
    private const string Transfer = "DECR {k}a; INCR {k}b";

    [Test]
    public void KeyThatWasOnlyRead_ChangedJustBeforeTheCommit_MakesTheScriptRunAgain()
    {
        using var port = new PortCluster();
        var reply = port.RunUntilSent($"GET {{k}}c; {Transfer}", static request => request is CommitRequest, PortCluster.RunStagedAsync);

        port.Await(PortCluster.RunAsync(port.Leader, "SET {k}c 7"));

        Assert.That((port.Await(reply), port.Ask("GET {k}a", "GET {k}b")), Is.EqualTo(("7,-1,1", "-1|1")));
    }

    /// <summary>The transaction outlasts all attempts without a lock, so the script ends up waiting for the lock.</summary>
    [Test]
    public void ScriptThatReadsOneKey_InTheMiddleOfALongTransaction_SeesOnlyItsEnd()
    {
        using var port = new PortCluster();
        var middle = string.Join("; ", Enumerable.Repeat("INCR other", 100));
        port.Simulation.Observe(PortCluster.RunUnderLocksAsync(port.Caller, $"INCR {{k}}a; {middle}; INCR {{k}}a"));
        port.Simulation.Run(TimeSpan.FromMilliseconds(30));
        Assert.That(port.Ask("GET {k}a"), Is.EqualTo("1"), "A plain read sees the middle.");

        Assert.That(port.Await(PortCluster.RunStagedAsync(port.Leader, "GET {k}a")), Is.EqualTo("2"));
    }

    [Test]
    public void Commits_InOppositeOrdersAndDeliveredTwice_AreEachAppliedOnce()
    {
        using var port = new PortCluster();
        port.Simulation.Network.Default = Link.Good with { Duplication = 1 };

        var replies = port.Await(
            Task.WhenAll(PortCluster.RunAsync(port.Caller, Transfer), PortCluster.RunAsync(port.Replica, "INCR {k}b; DECR {k}a"))
        );

        Assert.That(replies, Is.All.EqualTo("OK"));
        Assert.That(port.Ask("GET {k}a", "GET {k}b"), Is.EqualTo("-2|2"));
    }

    [Test]
    public void PlainWrite_ThatOnlyTheReplicaGetsDuringTheCommit_Stays()
    {
        using var port = new PortCluster();
        var replica = CacheOf(port.Replica);
        var version = new EntryVersion(replica.Clock.Next(), replica.Engine.Context.Routing.Current.Origin);
        var reply = port.RunUntilSent(Transfer, static request => request is CommitCopyRequest);

        replica.Engine.Data.ReplicaWrites.Apply(
            new("{k}b"u8.ToArray(), version, RemainingTime.Unlimited, default, "70"u8.ToArray()),
            out _
        );

        Assert.That((port.Await(reply), port.Ask("GET {k}a", "GET {k}b")), Is.EqualTo(("OK", "-1|70")));
        Assert.That(replica.Store.VersionOf("{k}b"u8), Is.EqualTo(CacheOf(port.Leader).Store.VersionOf("{k}b"u8)));
    }

    [Test]
    [Category("Slow")]
    public void PlainWrite_AtAnyMomentOfACommit_IsNotLost([Values] bool isOnReplica)
    {
        using var port = new PortCluster(new(3, hasNearCopies: true));
        for (var step = 0; step < 80; step++)
        {
            var key = $"{{k}}b{step}";
            var reply = PortCluster.RunAsync(port.Caller, $"DECR {{k}}a; INCR {key}");
            port.Simulation.Run(TimeSpan.FromMicroseconds(75 * step));
            var write = CacheOf(isOnReplica ? port.Replica : port.Caller).WriteAsync(key, BitConverter.ToInt32("7000"u8));

            Assert.That((port.Await(write), port.Await(reply)), Is.EqualTo((true, "OK")));
            Assert.That(port.Ask("GET {k}a", $"GET {key}"), Is.AnyOf($"{-step - 1}|7000", $"{-step - 1}|7001"));
        }
    }

    [Test]
    public void Leader_ThatLacksAnEntry_BuildsOnThatOfTheReplica()
    {
        using var port = new PortCluster();
        port.Ask("SET {k}b 5");
        CacheOf(port.Leader).Store.Forget("{k}b"u8);

        Assert.That(port.Ask(Transfer, "GET {k}b"), Is.EqualTo("OK|6"));
    }

    [Test]
    public void Replica_ThatStallsDuringTheCommit_IsReplacedAndRepaired()
    {
        using var port = new PortCluster();
        var reply = port.RunUntilSent(Transfer, static request => request is CommitCopyRequest);
        port.Replica.Pause();

        Assert.That((port.Await(reply), port.Ask(Transfer)), Is.EqualTo(("OK", "OK")));
        port.Replica.Resume();
        port.Simulation.Run(TimeSpan.FromSeconds(2));
        port.Leader.Crash();
        port.Cluster.Settle();
        Assert.That(port.Ask("GET {k}a", "GET {k}b"), Is.EqualTo("-2|2"));
    }

    [Test]
    public void LargeList_TravelsAsAPatch_UnlessTheReplicaLacksItsBase([Values] bool lacksBase)
    {
        using var port = new PortCluster();
        port.Ask($"RPUSH {{k}}a {new string('x', 9_000)} y");
        CacheOf(port.Replica).Store.Forget(lacksBase ? "{k}a"u8 : "other"u8);
        var wholeCopies = 0;
        port.Simulation.Network.Sent = (_, message) =>
            wholeCopies += message
                is StampedRequest { Request: CommitCopyRequest { Size.SentBytes: > 9_000 } or CommitRequest { HasPatches: false } }
                ? 1
                : 0;

        Assert.That((port.Ask("RPOPLPUSH {k}a {k}b"), wholeCopies), Is.EqualTo(("y", lacksBase ? 1 : 0)));
        Assert.That(CacheOf(port.Replica).Held("{k}a"), Is.EqualTo(CacheOf(port.Leader).Held("{k}a")));
    }

    [Test]
    public void Values_ThatFitOnlyOneByOne_AreAllRefused()
    {
        using var port = new PortCluster(new(1, sizeLimit: 2 << 20, eviction: Eviction.None));
        var value = new string('x', 800_000);

        Assert.That(port.Ask($"SET {{k}}a {value}; SET {{k}}b {value}"), Does.StartWith("OOM"));
        Assert.That(port.Ask("EXISTS {k}a", "EXISTS {k}b", $"SET {{k}}a {value}; SET {{k}}b 1"), Is.EqualTo("0|0|OK"));
    }

    [Test]
    public void Rename_OfACounterThatChangesAllTheTime_EndsAndKeepsEachIncrement([Values("{k}b", "other")] string target)
    {
        const int Increments = 200;
        using var port = new PortCluster();
        var counting = Task.WhenAll(CountAsync(), CountAsync());

        Assert.That((port.Ask($"RENAME {{k}}a {target}"), counting.IsCompleted), Is.EqualTo(("OK", false)));
        var acknowledged = port.Await(counting).Sum();
        Assert.That(port.Ask("GET {k}a", $"GET {target}").Split('|').Sum(int.Parse), Is.EqualTo(acknowledged).And.EqualTo(2 * Increments));

        async Task<int> CountAsync()
        {
            var count = 0;
            for (var i = 0; i < Increments; i++)
            {
                count += int.TryParse(await PortCluster.RunAsync(port.Leader, "INCR {k}a"), out _) ? 1 : 0;
            }

            return count;
        }
    }

    /// <summary>The other client's commands run after the move has written the target, and before it reads the source again.</summary>
    [TestCase("SET a 1", "RENAME a {k}b", "SET a 2|SET {k}b 3", "GET a|GET {k}b", "2|3")]
    [TestCase("SET a 1", "RENAMENX a {k}b", "SET a 2|SET {k}b 3", "GET a|GET {k}b", "2|3")]
    [TestCase("SET a 1", "RENAME a {k}b", "SET a 2", "GET a|GET {k}b", "|2")]
    [TestCase("SADD a x", "SMOVE a {k}b x", "SREM a x|SADD {k}b x", "SMEMBERS {k}b", "x")]
    [TestCase("RPUSH a x", "RPOPLPUSH a {k}b", "RPOP a|DEL {k}b|RPUSH {k}b x", "LLEN {k}b", "1")]
    [TestCase("RPUSH a x", "RPOPLPUSH a {k}b", "RPOP a", "LLEN {k}b", "0")]
    public void Move_BetweenSlots_KeepsTheWritesOfAnotherClient(string setup, string move, string others, string reads, string expected)
    {
        using var port = new PortCluster(new(2, clients: 1));
        port.Ask(setup);
        var reply = port.RunUntilSent(move, static request =>
            request is AtomicCopyRequest copy && Encoding.UTF8.GetString(copy.Entry.Key.Span) == "{k}b"
        );
        port.Caller.Pause();
        foreach (var line in others.Split('|'))
        {
            Assert.That(port.Await(PortCluster.RunAsync(port.Leader, line)), Does.Not.StartWith("ERR"));
        }

        port.Caller.Resume();
        port.Await(reply);

        Assert.That(port.Ask(reads.Split('|')), Is.EqualTo(expected));
    }

    [Test]
    [Category("Slow")]
    [ShortRun]
    public void Commits_WhileNodesJoinAndTheLeaderLeaves_AreWholeAndAppliedOnce([Range(1, 4)] int seed)
    {
        using var port = new PortCluster(new(3, seed));
        port.Cluster.AddServer().Start();
        port.Cluster.AddServer().Start();
        port.Simulation.Schedule(TimeSpan.FromSeconds(0.5 * seed), null, () => port.Leader.Leave());

        var replies = Enumerable.Range(0, 500).Select(_ => port.Ask(Transfer)).ToList();
        port.Cluster.Settle();

        Assert.That(replies, Is.All.EqualTo("OK"));
        Assert.That((port.Leader.IsRunning, port.Ask("GET {k}a", "GET {k}b")), Is.EqualTo((false, "-500|500")));
    }

    [Test]
    [Category("Slow")]
    public void SoleOwner_ThatCrashesAfterASnapshotDuringCommits_LoadsWholeCommits()
    {
        using var port = new PortCluster(new(1, sizeLimit: 32 << 20, disks: 1));
        string[] keys = [.. Enumerable.Range(0, 20).Select(static i => $"{{k}}{i}")];
        port.Ask([.. Enumerable.Range(0, 100).Select(static i => $"SETRANGE filler{i} 60000 x")]);
        port.Simulation.Run(TimeSpan.FromSeconds(3.5));
        port.Leader.Disk.Delay = TimeSpan.FromMilliseconds(10);

        var saving = CacheOf(port.Leader).Log!.SaveAsync();
        for (var round = 0; round < 1_000 && !saving.IsCompleted; round++)
        {
            port.Ask(string.Join("; ", keys.Select(static key => $"INCR {key}")));
            port.Simulation.Run(TimeSpan.FromMilliseconds(5));
        }

        Assert.That(port.Await(saving), Is.True);
        port.Leader.Crash();
        port.Leader.Start();
        port.Cluster.Settle();

        Assert.That(keys.Select(key => port.Ask($"GET {key}")).Distinct().ToList(), Has.Count.EqualTo(1).And.None.Empty);
    }

    /// <summary>The two values together are longer than a block of the log.</summary>
    [Test]
    [Category("Slow")]
    public void SoleOwner_ThatLosesPowerAtEachStepOfItsDisk_LoadsAllWritesOrNone()
    {
        var value = new string('x', 4_300_000);
        HashSet<string> states = [];
        for (var steps = 1; steps <= 6; steps++)
        {
            using var port = new PortCluster(new(1, sizeLimit: 32 << 20, disks: 1));
            port.Simulation.Run(TimeSpan.FromSeconds(3.5));
            var touches = 0;
            port.Leader.Disk.Delay = TimeSpan.FromMilliseconds(50);
            port.Leader.Disk.Touched = () => touches++;
            Assert.That(port.Ask($"SET {{k}}a {value}; SET {{k}}b {value}"), Is.EqualTo("OK"));
            port.Simulation.RunUntil(() => touches >= steps, TimeSpan.FromSeconds(10), "the disk is used");
            port.Leader.Crash(isMachineOff: true);
            port.Leader.Start();
            port.Cluster.Settle();
            states.Add(port.Ask("EXISTS {k}a", "EXISTS {k}b"));
        }

        Assert.That(states, Is.EquivalentTo(["0|0", "1|1"]));
    }
}
