using DistCache.Protocol;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Simulation.Replication;

/// <summary>Nodes keep copies of each other's entries, and still no read shows an older value than the last acknowledged write.</summary>
public sealed class NearScenarios
{
    private const int Keys = 4;
    private const string Key = "copied";

    /// <summary>So many that each node reads from each other one all the time, as leases need it.</summary>
    private const double OperationsPerSecond = 100;

    [Test]
    [Category("Slow")]
    public void Reads_OfCopies_ShowEachAcknowledgedWrite([Range(1, 3)] int seed, [Values(0.3, 10)] double delay)
    {
        using var cluster = Create(seed);
        cluster.Members.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(delay), Duplication = 0.1 };
        cluster.Form();
        cluster.StartLoad(OperationsPerSecond);
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        cluster.StopLoad();

        cluster.CheckErrors();
        Assert.That(cluster.Nodes.Sum(node => CacheCluster.CacheOf(node).NearHits), Is.GreaterThan(cluster.Reads / 20), "copies are used");
        Assert.That(
            cluster.Nodes.Sum(node => CacheCluster.CacheOf(node).KeptHits),
            Is.GreaterThan(cluster.Reads / 10),
            "what was made from entries is used"
        );
        cluster.CheckEverything();
        Assert.That(cluster.NearCopiesChecked, Is.Positive);
    }

    /// <summary>Each primary in turn crashes, and others take its writes at once, while nodes still have its copies.</summary>
    [Test]
    [Category("Slow")]
    public void Reads_WhilePrimariesCrash_ShowEachAcknowledgedWrite([Range(1, 6)] int seed, [Values] bool isMachineOff)
    {
        using var cluster = Create(seed);
        cluster.Form();
        cluster.StartLoad(OperationsPerSecond);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.Nodes[seed % 4].Crash(isMachineOff);
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        cluster.StopLoad();
        cluster.CheckErrors();
    }

    /// <summary>The holder of a copy is unresponsive: its lease ends, and then the write is acknowledged.</summary>
    [Test]
    public void Write_WhileAHolderIsPaused_WaitsForLessThanAFifthOfTheTimeout([Range(1, 3)] int seed)
    {
        using var cluster = Create(seed).Form();
        var (writer, holder) = Copy(cluster);
        holder.Pause();
        var startedAt = cluster.Simulation.Elapsed;
        var isAcknowledged = Await(cluster, CacheCluster.CacheOf(writer).WriteAsync(Key, 2));
        var waited = cluster.Simulation.Elapsed - startedAt;

        Assert.That(isAcknowledged, Is.True);
        Assert.That(waited, Is.GreaterThan(TimeSpan.FromMilliseconds(50)).And.LessThan(cluster.Options.Timeout / 5));
        holder.Resume();
        Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)), Is.EqualTo((true, (int?)2)));
    }

    [Test]
    public void Read_AfterTheConnectionBrokeDuringADrop_ShowsTheAcknowledgedWrite()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request: DropRequest };
        var write = CacheCluster.CacheOf(primary).WriteAsync(Key, 2);
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(5));

        // Ending another life at the holder's address fails the open calls, while the holder keeps running.
        cluster.Members.Network.End(new Life(holder, holder.Address), isMachineOff: false);

        Assert.That(Await(cluster, write), Is.True);
        Assert.That(Read(cluster, holder, Key, times: 1), Is.All.EqualTo(2));
    }

    /// <summary>Leases are still asked for and granted. With a loss of 1 no member ever confirms a drop.</summary>
    [Test]
    public void Reads_WhileDropsAreLost_ShowEachAcknowledgedWrite([Range(1, 3)] int seed, [Values(0.3, 1)] double loss)
    {
        using var cluster = Create(seed).Form();
        cluster.Members.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(10) };
        cluster.Members.Network.Loses = message =>
            message is StampedRequest { Request: DropRequest } && cluster.Simulation.Random.NextDouble() < loss;
        cluster.StartLoad(OperationsPerSecond);
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        cluster.StopLoad();

        cluster.CheckErrors();
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero);
        Assert.That(cluster.Nodes.Sum(node => CacheCluster.CacheOf(node).NearHits), Is.Positive, "copies are used");
    }

    [Test]
    public void Read_OverALinkThatWorksOneWay_ShowsTheAcknowledgedWrite([Range(1, 3)] int seed, [Values] bool hearsThePrimary)
    {
        using var cluster = Create(seed).Form();
        var (primary, holder) = Copy(cluster);
        cluster.Members.SetLoss(hearsThePrimary ? holder : primary, hearsThePrimary ? primary : holder, 1);
        for (var value = 2; value < 10; value++)
        {
            Assert.That(Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, value)), Is.True);
            Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)), Is.EqualTo((true, (int?)value)));
        }
    }

    [Test]
    public void Session_ThatIsReadFromACopyOnly_LivesOnAtItsOwners([Values(0, 1)] int replicas, [Values(3, 12)] int seconds)
    {
        using var cluster = new CacheCluster(nodes: 3, options: new() { ReplicaCount = replicas }, hasNearCopies: true).Form();
        var (primary, holder) = Copy(cluster, new() { SlidingExpiration = TimeSpan.FromSeconds(seconds) });
        for (var end = cluster.Simulation.Elapsed + TimeSpan.FromSeconds(2 * seconds); cluster.Simulation.Elapsed < end; )
        {
            Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(20));
        }

        Assert.That(Await(cluster, CacheCluster.CacheOf(primary).ReadAsync(Key)), Is.EqualTo((true, (int?)1)));
    }

    /// <summary>Each answer of the primary takes longer than the hedge delay, as on a busy node, which needs copies most.</summary>
    [Test]
    public void Reads_ThatAreAnsweredLate_LeadToACopy_WhichEndsWithItsEntry()
    {
        using var cluster = Create(seed: 1).Form();
        var owners = cluster.OwnersOf(Key, cluster.Nodes[0]);
        var (primary, holder) = (owners[0], cluster.Nodes.Except(owners).First());
        cluster.Members.Network[primary.Address, holder.Address] = new Link(TimeSpan.FromMilliseconds(50), TimeSpan.FromMilliseconds(50));
        Await(
            cluster,
            CacheCluster.CacheOf(primary).WriteAsync(Key, 1, new() { AbsoluteExpirationRelativeToNow = TimeSpan.FromSeconds(1) })
        );
        for (var end = cluster.Simulation.Elapsed + TimeSpan.FromSeconds(1); cluster.Simulation.Elapsed < end; )
        {
            Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(5));
        }

        Assert.That(CacheCluster.CacheOf(holder).NearHits, Is.Positive);
        Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)), Is.EqualTo((true, (int?)null)));
    }

    /// <summary>The tests of an application move its clock in this way, and so does an administrator who corrects the time.</summary>
    [Test]
    public void Copy_FromAnAnswerThatArrivesAfterTheClocksHaveJumped_EndsWithItsEntry()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        var life = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromMinutes(5) };
        Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, 2, life));
        cluster.Members.Network[primary.Address, holder.Address] = new Link(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(20));

        var read = CacheCluster.CacheOf(holder).ReadAsync(Key);
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(10));
        foreach (var node in cluster.Nodes)
        {
            node.ClockError = TimeSpan.FromMinutes(6);
        }

        Await(cluster, read);
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(15));

        Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)), Is.EqualTo((true, (int?)null)));
    }

    [Test]
    public void Write_OfTheHolderItself_ReplacesItsCopyWithoutADropOrARead()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        var messages = 0;
        cluster.Members.Network.Sent = (_, message) =>
            messages += message is StampedRequest { Request: DropRequest or ReadRequest } ? 1 : 0;

        Await(cluster, CacheCluster.CacheOf(holder).WriteAsync(Key, 2));

        Assert.That((Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)).Value, messages), Is.EqualTo((2, 0)));
        Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, 3));
        Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)).Value, Is.EqualTo(3));
    }

    [Test]
    public void Write_WhoseAnswerArrivesAfterTheNearCacheIsDisposed_IsAcknowledged()
    {
        using var cluster = Create(seed: 1).Form();
        var writer = CacheCluster.CacheOf(Copy(cluster).Holder);

        var write = writer.WriteAsync(Key, 2);
        writer.Near!.Dispose();

        Assert.That(Await(cluster, write), Is.True);
    }

    [Test]
    public void Write_OfTheHolderThatArrivesAfterItHasFailed_DropsTheCopy()
    {
        using var cluster = new CacheCluster(nodes: 2, options: new() { ReplicaCount = 0 }, hasNearCopies: true).Form();
        var (primary, holder) = Copy(cluster);
        var (writer, late) = (CacheCluster.CacheOf(holder), default(ReplicateRequest));
        cluster.Members.Network.Sent = (_, message) => late ??= (message as StampedRequest)?.Request as ReplicateRequest;
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request: ReplicateRequest or WriteRequest };
        Assert.That(Await(cluster, writer.WriteAsync(Key, 2)), Is.False);
        cluster.Members.Network.Loses = static _ => false;
        for (var i = 0; i < 100; i++)
        {
            Await(cluster, writer.ReadAsync(Key));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(10));
        }

        Assert.That((writer.HeldNear(Key)?.Value, late!.DropsOwnNearCopy), Is.EqualTo((1, true)));
        Await(cluster, writer.Engine.Context.PeerClient.SendAsync(primary.Address, late, cluster.Options.Timeout, default).AsTask());

        Assert.That(Await(cluster, writer.ReadAsync(Key)).Value, Is.EqualTo(2));
    }

    [Test]
    public void Key_ThatOthersOverwriteAfterEachRead_GetsFewCopiesUntilItIsReadMore()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        var drops = 0;
        cluster.Members.Network.Sent = (_, message) => drops += message is StampedRequest { Request: DropRequest } ? 1 : 0;

        for (var value = 2; value <= 200; value++)
        {
            Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, value));
            Assert.That(Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key)).Value, Is.EqualTo(value));
        }

        Assert.That(drops, Is.LessThan(25));
        Read(cluster, holder, Key, times: 21);
        Assert.That(CacheCluster.CacheOf(holder).HeldNear(Key)?.Value, Is.EqualTo(200));
    }

    [Test]
    public void Key_ThatIsReadThreeTimesForEachWrite_KeepsGettingCopies()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        var remoteReads = 0;
        cluster.Members.Network.Sent = (_, message) => remoteReads += message is StampedRequest { Request: ReadRequest } ? 1 : 0;

        for (var value = 0; value < 100; value++)
        {
            Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, value));
            Read(cluster, holder, Key, times: 3);
        }

        Assert.That(remoteReads, Is.EqualTo(100));
    }

    [Test]
    public void Write_WhileALeaseHasLapsed_CostsTheOtherCopiesOnlyIfItsDropIsLost([Values] bool isLost)
    {
        const string OfSameSlot = $"{{{Key}}}other";
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster);
        Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(OfSameSlot, 7));
        Read(cluster, holder, OfSameSlot, times: 2);
        cluster.Simulation.Run(TimeSpan.FromSeconds(2));
        cluster.Members.Network.Loses = message => isLost && message is StampedRequest { Request: DropRequest };

        Await(cluster, CacheCluster.CacheOf(primary).WriteAsync(Key, 2));

        Assert.That(Read(cluster, holder, Key, times: 10), Is.All.EqualTo(2));
        Assert.That(CacheCluster.CacheOf(holder).HeldNear(Key)?.Value, Is.EqualTo(2));
        Assert.That(CacheCluster.CacheOf(holder).HeldNear(OfSameSlot)?.Value, Is.EqualTo(isLost ? null : (int?)7));
    }

    [Test]
    public void Refreshes_OfACopy_KeepTheEntryAliveWithoutAWait()
    {
        using var cluster = Create(seed: 1).Form();
        var (primary, holder) = Copy(cluster, new() { SlidingExpiration = TimeSpan.FromSeconds(10) });

        for (var i = 0; i < 500; i++)
        {
            Assert.That(CacheCluster.CacheOf(holder).Caches.Distributed.RefreshAsync(Key).IsCompletedSuccessfully, Is.True);
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(50));
        }

        Assert.That(CacheCluster.CacheOf(primary).Held(Key)?.Value, Is.EqualTo(1));
    }

    private static int?[] Read(CacheCluster cluster, SimulatedNode node, string key, int times) =>
        [.. Enumerable.Range(0, times).Select(_ => Await(cluster, CacheCluster.CacheOf(node).ReadAsync(key)).Value)];

    /// <summary>Writes 1, and has a node that is no owner read it until it has a copy.</summary>
    private static (SimulatedNode Primary, SimulatedNode Holder) Copy(CacheCluster cluster, DistributedCacheEntryOptions? life = null)
    {
        var owners = cluster.OwnersOf(Key, cluster.Nodes[0]);
        var holder = cluster.Nodes.Except(owners).First();
        Await(cluster, CacheCluster.CacheOf(owners[0]).WriteAsync(Key, 1, life));
        for (var i = 0; i < 10; i++)
        {
            Await(cluster, CacheCluster.CacheOf(holder).ReadAsync(Key));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(5));
        }

        Assert.That(CacheCluster.CacheOf(holder).NearHits, Is.Positive, "it has a copy");
        return (owners[0], holder);
    }

    private static CacheCluster Create(int seed) => new(nodes: 4, seed, Keys, hasNearCopies: true) { OperationsPerFourWrites = 100 };

    private static T Await<T>(CacheCluster cluster, Task<T> task)
    {
        cluster.Simulation.RunUntil(() => task.IsCompleted, TimeSpan.FromSeconds(10), "it ends");
        return task.GetAwaiter().GetResult();
    }
}
