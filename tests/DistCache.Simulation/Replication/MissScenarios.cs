using DistCache.Protocol;
using static DistCache.Simulation.Replication.CacheCluster;
using static DistCache.Simulation.Replication.ImportingCluster;

namespace DistCache.Simulation.Replication;

/// <summary>A read misses only on the word of a node that can know, and then it misses at once.</summary>
[Category("Slow")]
internal sealed class MissScenarios
{
    /// <summary>A few round trips, and less than any timeout.</summary>
    private static readonly TimeSpan AtOnce = TimeSpan.FromMilliseconds(15);

    private static readonly (bool, int?) Unanswered = (false, null);

    private static readonly (bool, int?) Missed = (true, null);

    [Test]
    [ShortRun]
    public void Read_WhileTheOldInstanceStalls_IsNotAnswered([Values] ReadFrom readFrom, [Values] bool isClient, [Range(1, 2)] int seed)
    {
        using var deployment = new ImportingCluster(seed: seed, hasClient: isClient, options: new() { ReadFrom = readFrom }).Join();
        deployment.Old.Pause();

        Assert.That(deployment.ReadAll(deployment.Caller, StoredKeys), Is.All.EqualTo(Unanswered), deployment.Simulation.Describe);
        deployment.Recover();
    }

    [Test]
    public void Read_WhileTheOldInstanceStallsBriefly_WaitsForIt([Values(300, 700)] int milliseconds)
    {
        using var deployment = new ImportingCluster().Join();
        deployment.Old.Pause();
        deployment.Simulation.Schedule(TimeSpan.FromMilliseconds(milliseconds), null, () => deployment.Old.Resume());

        Assert.That(deployment.ReadAll(deployment.Caller, StoredKeys).Select(static read => read.Value), Has.None.Null);
    }

    /// <summary>The read spends the rest of its time on the stalled source. Only the complete owner can prove the miss.</summary>
    [Test]
    public void Read_WhileASourceStalls_MissesOnlyIfTheCompleteOwnerRegainsItsLeaseInTime([Values(0.4, 0.7, 0.85, 1.2)] double moment)
    {
        using var deployment = new ImportingCluster(servers: 3).Join();
        var (cluster, network, reader) = (deployment.Cluster, deployment.Simulation.Network, deployment.Caller);
        string[] keys =
        [
            .. AbsentKeys.Where(key =>
                cluster.OwnersOf(key, reader) is var owners && owners.Contains(reader) && !owners.Contains(deployment.Old)
            ),
        ];
        var losesImports = network.Loses!;
        network.Loses = message => losesImports(message) || message is StampedRequest { Request: OwnerLeaseRequest };
        deployment.ReadAll(reader, keys);
        deployment.Old.Pause();
        deployment.Simulation.Schedule(cluster.Options.Timeout * moment, null, () => network.Loses = losesImports);

        var reads = deployment.ReadAll(reader, keys);

        Assert.That(reads, moment < 1 ? Is.All.EqualTo(Missed) : Has.Some.EqualTo(Unanswered), deployment.Simulation.Describe);
        Assert.That(reads, Is.Not.Empty);
    }

    [Test]
    public void Read_WhileTheOldInstanceRefusesReads_IsNotAnswered([Values] bool isBothOwnersNew)
    {
        using var deployment = new ImportingCluster().Join(newcomers: isBothOwnersNew ? 3 : 1);
        CacheOf(deployment.Old).Intercept = static request => request is ReadRequest ? new(FaultKind.Failed, "It cannot read.") : null;

        Assert.That(deployment.ReadAll(deployment.Caller, StoredKeys), Is.All.EqualTo(Unanswered), deployment.Simulation.Describe);
    }

    [Test]
    public void Read_OfAnAbsentKey_WhileEightOwnersImport_DoesNotAskOneAfterTheOther()
    {
        using var deployment = new ImportingCluster(hasClient: true, options: new ReplicatedLayout(8, 7).Options).Join(newcomers: 12);
        var delay = TimeSpan.FromMilliseconds(5);
        deployment.Simulation.Network.Default = new Link(delay, delay);

        var reads = deployment.ReadAll(deployment.Caller, AbsentKeys, limit: 7 * 2 * delay);

        Assert.That(reads, Is.All.EqualTo(Missed), deployment.Simulation.Describe);
    }

    [Test]
    public void Read_AfterTheOldInstanceWasDeclaredDead_Misses()
    {
        using var deployment = new ImportingCluster().Join();
        deployment.Old.Crash(isMachineOff: true);
        deployment.Cluster.Settle();

        Assert.That(deployment.ReadAll(deployment.Caller, StoredKeys, AtOnce), Is.All.EqualTo(Missed), deployment.Simulation.Describe);
    }

    [Test]
    public void Read_OfAnAbsentKey_WhileHealthyMembersImport_MissesAtOnce([Values(1, 3)] int newcomers, [Values] bool isAfterADeath)
    {
        using var deployment = new ImportingCluster(servers: isAfterADeath ? 2 : 1);
        if (isAfterADeath)
        {
            deployment.Cluster.Nodes[1].Crash(isMachineOff: true);
            deployment.Cluster.Settle();
        }

        deployment.Join(newcomers);

        foreach (var node in deployment.Simulation.RunningNodes)
        {
            Assert.That(deployment.ReadAll(node, AbsentKeys, AtOnce), Is.All.EqualTo(Missed), deployment.Simulation.Describe);
        }
    }

    [Test]
    public void Read_InAFreshCluster_MissesAtOnce([Values(1, 2, 4)] int servers)
    {
        using var cluster = new CacheCluster(servers);
        foreach (var node in cluster.Nodes)
        {
            node.Start();
        }

        var first = CacheOf(cluster.Nodes[0]);
        cluster.Simulation.RunUntil(() => first.HasStarted, TimeSpan.FromSeconds(20), "it starts");
        var reads = Array.ConvertAll(AbsentKeys, key => first.ReadAsync(key));
        cluster.Simulation.RunUntil(() => reads.All(static read => read.IsCompleted), cluster.Options.Timeout / 4, "the reads end");

        Assert.That(reads.Select(static read => read.Result), Is.All.EqualTo(Missed), cluster.Simulation.Describe);
    }

    /// <summary>The returning node's tombstone is as little proof as an empty slot: the key was written again meanwhile.</summary>
    [Test]
    public void Read_OfAnOldTombstone_WhileTheOtherOwnerStalls_IsNotAnswered()
    {
        using var cluster = new CacheCluster(2, profile: LongTimeouts).Form();
        var (returning, other) = (cluster.Nodes[0], cluster.Nodes[1]);
        cluster.Simulation.Observe(cluster.WriteAsync(other, "k0", isRemove: true));
        cluster.Simulation.Run(AtOnce);
        cluster.Members.Network[other.Address, returning.Address] = Link.Cut;
        returning.Pause();
        cluster.Simulation.Observe(cluster.WriteAsync(other, "k0"));
        cluster.Simulation.Run(cluster.Options.Timeout * 1.5);
        Assert.That(cluster.History.Acknowledged, Is.EqualTo(2), cluster.Simulation.Describe);

        other.Pause();
        returning.Resume();
        var read = CacheOf(returning).ReadAsync("k0");
        cluster.Simulation.RunUntil(() => read.IsCompleted, cluster.Options.Timeout * 3, "the read ends");

        Assert.That(read.Result, Is.EqualTo(Unanswered), cluster.Simulation.Describe);
    }

    /// <summary>
    /// A node that has begun alone owns all slots in its own slot map until the settle window is over. A member that returns
    /// from a pause begins that window again, and the others write meanwhile without that node.
    /// </summary>
    [Test]
    [ShortRun]
    public void Read_OnANodeThatBeganAlone_WhileItsSlotMapIsPostponed_FindsTheClustersEntries([Range(1, 4)] int seed)
    {
        using var deployment = new ImportingCluster(servers: 3, seed);
        var (cluster, simulation) = (deployment.Cluster, deployment.Simulation);
        var loner = cluster.AddServer();
        simulation.Network.Separates = (from, to) => (from == loner.Address) != (to == loner.Address);
        loner.Start();
        simulation.RunUntil(() => CacheOf(loner).HasStarted, TimeSpan.FromSeconds(20), "it starts alone");
        simulation.Network.Separates = null;
        var routing = CacheOf(loner).Engine.Context.Routing;
        simulation.RunUntil(() => routing.Current.OtherServers.Length == 3, TimeSpan.FromMinutes(1), "it meets the cluster");
        cluster.Nodes[1].Pause();
        simulation.Run(TimeSpan.FromSeconds(2.8));
        cluster.Nodes[1].Resume();
        simulation.Run(TimeSpan.FromSeconds(0.1));
        cluster.Nodes[1].Leave();
        simulation.Run(TimeSpan.FromSeconds(1.5));
        deployment.Await(Task.WhenAll(AbsentKeys.Select(key => cluster.WriteAsync(deployment.Old, key))));
        Assert.That(routing.Current.Owners, Has.Length.EqualTo(1), simulation.Describe);

        Assert.That(deployment.ReadAll(loner, AbsentKeys).Select(static read => read.Value), Has.None.Null, simulation.Describe);
    }

    [Test]
    public void Start_WhileTheOldInstanceDoesNotTellItsClears_WaitsForThem()
    {
        using var deployment = new ImportingCluster();
        var (cluster, simulation) = (deployment.Cluster, deployment.Simulation);
        deployment.Await(CacheOf(deployment.Old).Engine.Data.Cleaner.ClearAsync("removed:"u8.ToArray(), CancellationToken.None));
        simulation.Network.Loses = static message => message is StampedRequest { Request: ClearRequest or ClearedRequest };
        simulation.Schedule(TimeSpan.FromSeconds(2.5), null, () => simulation.Network.Loses = null);

        var newcomer = cluster.AddServer();
        newcomer.Start();
        simulation.RunUntil(() => CacheOf(newcomer).HasStarted, TimeSpan.FromSeconds(20), "it starts");

        Assert.That(CacheOf(newcomer).Engine.Context.Store.Cleared.Since(0), Is.Not.Empty, simulation.Describe);
    }

    /// <summary>
    /// The owners say that they lack the entry. The former owner then hands it to them and drops it, before the read asks that node.
    /// </summary>
    [Test]
    public void Read_WhileTheEntryIsHandedOff_FindsIt()
    {
        using var deployment = new ImportingCluster().Join(newcomers: 3);
        var key = StoredKeys.First(key => !deployment.Cluster.OwnersOf(key, deployment.Old).Contains(deployment.Old));
        var reader = deployment.Cluster.OwnersOf(key, deployment.Old)[0];

        var read = deployment.OvertakeByHandoff(reader, key, () => CacheOf(reader).ReadAsync(key));

        Assert.That(read.Value, Is.Not.Null, deployment.Simulation.Describe);
    }
}
