using DistCache.Protocol;

namespace DistCache.Simulation.Replication;

/// <summary>What was removed, overwritten or has expired stays away, whoever was away when it went.</summary>
[Category("Slow")]
public sealed class ReturnScenarios
{
    private const int Keys = 40;

    /// <summary>Two nodes of a small tier hold about 600 of these.</summary>
    private const long SmallTier = 1 << 20;

    private static readonly TimeSpan ShortLife = TimeSpan.FromSeconds(1);

    /// <summary>The owner misses the last write of each key, which expires, or is a removal. It is away for less than detection takes, or is given up.</summary>
    [Test]
    public void LastWrite_WhileAnOwnerWasAway_IsNotUndoneByItsOlderCopy(
        [Values] Absent how,
        [Values(0.7, 4, 20, 150)] double seconds,
        [Values] bool isRemoval
    )
    {
        using var cluster = new CacheCluster(3, seed: 1 + (int)seconds, keys: Keys).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        Leave(cluster, how);
        cluster.Simulation.Run(TimeSpan.FromSeconds(0.1));
        WriteAll(cluster, cluster.Nodes[0], isRemoval, isRemoval ? null : ShortLife);
        cluster.Simulation.Run(TimeSpan.FromSeconds(seconds));
        Return(cluster, how);

        // Owners that missed something are offered it, or ask for it, within this.
        cluster.Simulation.Run(TimeSpan.FromSeconds(2));
        cluster.CheckReads();
        cluster.CheckEverything();
    }

    /// <summary>
    /// An owner that was away holds entries in the version that all hold, and did not hear that they were used: it is told when it is back, and
    /// they do not end early there.
    /// </summary>
    [Test]
    public void SlidingUses_ThatAnOwnerMissed_AreToldWhenItIsBack([Values] Absent how, [Values(8, 16)] double seconds)
    {
        using var cluster = new CacheCluster(3, keys: Keys).Form();
        for (var i = 0; i < Keys; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[0]).WriteAsync($"k{i}", i, new() { SlidingExpiration = TimeSpan.FromSeconds(40) }));
        }

        var writtenAt = cluster.Simulation.Elapsed;
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        Leave(cluster, how);
        cluster.Simulation.Run(TimeSpan.FromSeconds(seconds));
        for (var i = 0; i < Keys; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[0]).UseAsync($"k{i}"));
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        Return(cluster, how);

        // After the window since the write is over, and before nine tenths of that since the use are.
        cluster.Simulation.Run(writtenAt + TimeSpan.FromSeconds(42) - cluster.Simulation.Elapsed);
        for (var i = 0; i < Keys; i++)
        {
            var copies = cluster.Nodes.Count(node => CacheCluster.CacheOf(node).Held($"k{i}")?.Value == i);
            Assert.That(copies, Is.EqualTo(2), () => $"copies of k{i}. {cluster.Simulation.Describe()}");
        }
    }

    [Test]
    public void SlidingUses_OfSeveralLostReports_AreAllToldLater()
    {
        using var cluster = new CacheCluster(2, keys: Keys).Form();
        var owners = cluster.OwnersOf("k", cluster.Nodes[0]);
        var (primary, replica) = (CacheCluster.CacheOf(owners[0]), CacheCluster.CacheOf(owners[1]));
        string[] keys = [.. Enumerable.Range(0, Keys).Select(static i => $"{{k}}{i}")];
        foreach (var key in keys)
        {
            Start(primary.WriteAsync(key, 1, new() { SlidingExpiration = TimeSpan.FromSeconds(40) }));
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(8));
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request: TouchRequest };
        foreach (var key in keys)
        {
            Start(primary.UseAsync(key));
            cluster.Simulation.Run(TimeSpan.FromSeconds(10) / Keys);
        }

        cluster.Members.Network.Loses = null;

        // The window since the writes ends after 22 s, and the window since the first use after 30 s.
        cluster.Simulation.Run(TimeSpan.FromSeconds(23));
        Assert.That(keys.Select(key => replica.Held(key)?.Value), Is.All.EqualTo(1));
    }

    /// <summary>It stood still for longer than anybody remembers removals: what it holds is worth nothing.</summary>
    [Test]
    public void Standstill_LongerThanTombstonesLive_BringsNothingBack()
    {
        using var cluster = new CacheCluster(
            3,
            keys: Keys,
            options: new ReplicationOptions { TombstoneLifetime = TimeSpan.FromMinutes(2) }
        ).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.Nodes[1].Pause();
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        WriteAll(cluster, cluster.Nodes[0], isRemove: true);
        cluster.Simulation.Run(TimeSpan.FromMinutes(5));
        cluster.Nodes[1].Resume();
        cluster.CheckEverything();
    }

    /// <summary>All owners agree before it expires: it leaves no tombstone. One that is away by then, and has the same, brings nothing back.</summary>
    [Test]
    public void ExpiredEntry_ThatAllOwnersAgreedOn_LeavesNothing()
    {
        using var cluster = new CacheCluster(3, keys: Keys).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        WriteAll(cluster, cluster.Nodes[1], lifetime: TimeSpan.FromSeconds(100));
        cluster.Simulation.Run(TimeSpan.FromSeconds(120));
        Assert.That(Entries(cluster), Is.Zero, () => cluster.Simulation.Describe());
    }

    /// <summary>A tombstone that all owners hold goes after a minute; one that somebody misses stays.</summary>
    [TestCase(false, 0)]
    [TestCase(true, 2 * Keys)]
    public void Tombstone_GoesEarly_UnlessAMemberIsAway(bool isAway, int left)
    {
        using var cluster = new CacheCluster(4, keys: Keys).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        if (isAway)
        {
            cluster.Members.Isolate(cluster.Nodes[3]);
            cluster.Simulation.Run(TimeSpan.FromSeconds(20));
        }

        WriteAll(cluster, cluster.Nodes[0], isRemove: true);
        cluster.Simulation.Run(TimeSpan.FromSeconds(170));
        Assert.That(cluster.Nodes.Take(3).Sum(node => CacheCluster.CacheOf(node).Store.Statistics.Tombstones), Is.EqualTo(left), () =>
            cluster.Simulation.Describe()
        );
    }

    /// <summary>As above, and whoever knows the absent member is replaced by a node that never met it.</summary>
    [Test]
    public void Tombstone_StaysForAnAbsentMember_AlsoWithNodesThatNeverMetIt()
    {
        using var cluster = new CacheCluster(4, keys: Keys).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.Members.Isolate(cluster.Nodes[3]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));
        WriteAll(cluster, cluster.Nodes[0], isRemove: true);
        foreach (var node in cluster.Nodes.Take(3))
        {
            cluster.Simulation.Run(TimeSpan.FromSeconds(60));
            node.Leave();
            cluster.Simulation.RunUntil(() => !node.IsRunning, TimeSpan.FromSeconds(15), "it leaves");
            node.Start();
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(120));
        cluster.Members.Network.Heal();
        cluster.Simulation.Run(TimeSpan.FromSeconds(40));
        cluster.CheckEverything();
    }

    /// <summary>The owners hold more than fits: which of the entries stay differs, and they leave it at that.</summary>
    [Test]
    public void TwoFullNodes_WithDifferentEvictions_StayQuiet()
    {
        using var cluster = new CacheCluster(2, sizeLimit: SmallTier).Form();
        for (var i = 0; i < 2_000; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[i % 2]).WriteAsync($"full{i}", i, valueBytes: 1_000));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(20));

            // Each node uses others of its copies.
            _ = CacheCluster.CacheOf(cluster.Nodes[i % 2]).Use($"full{Math.Max(0, i - 300)}");
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(100));
        var held = cluster
            .Nodes.Select(node =>
                Enumerable.Range(0, 2_000).Where(i => CacheCluster.CacheOf(node).Held($"full{i}") is { Value: not null }).ToHashSet()
            )
            .ToList();
        Assert.That(held[0].SetEquals(held[1]), Is.False, "The scenario wants evictions that differ.");
        cluster.CheckBudgets();
        cluster.CheckQuiet();
        cluster.CheckQuiet();
    }

    /// <summary>What was overwritten does not come back when the last write was evicted while an owner was away.</summary>
    [Test]
    public void EvictedWrite_ThatAnOwnerMissed_IsNotUndoneByItsOlderCopy()
    {
        using var cluster = new CacheCluster(2, sizeLimit: SmallTier).Form();
        for (var i = 0; i < 20; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[0]).WriteAsync($"old{i}", 1));
        }

        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.Nodes[1].Pause();
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        for (var i = 0; i < 20; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[0]).WriteAsync($"old{i}", 2, valueBytes: 900));
        }

        for (var i = 0; i < 1_500; i++)
        {
            Start(CacheCluster.CacheOf(cluster.Nodes[0]).WriteAsync($"full{i}", i, valueBytes: 900));
            cluster.Simulation.Run(TimeSpan.FromMilliseconds(1));
        }

        Assert.That(CacheCluster.CacheOf(cluster.Nodes[0]).Held("old0")?.Value, Is.Null, "The scenario wants it evicted.");
        cluster.Nodes[1].Resume();
        cluster.Settle();
        cluster.Simulation.Run(TimeSpan.FromSeconds(5));
        for (var i = 0; i < 20; i++)
        {
            foreach (var node in cluster.Nodes)
            {
                Assert.That(CacheCluster.CacheOf(node).Held($"old{i}")?.Value, Is.Not.EqualTo(1), () =>
                    $"old{i} on {node.Name}. {cluster.Simulation.Describe()}"
                );
            }
        }
    }

    /// <summary>Two owners took a slot over while the third was believed dead; it came back before the table could change. Found by swarm seed 56.</summary>
    [Test]
    [ShortRun]
    public void Member_GivenUpForLessThanTheSettleWindow_IsAskedForWhatItWrote([Range(1, 4)] int seed)
    {
        using var cluster = new CacheCluster(3, seed, Keys).Form();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.Members.Isolate(cluster.Nodes[1]);
        cluster.Nodes[2].Pause();
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        WriteAll(cluster, cluster.Nodes[1]);
        cluster.Simulation.RunUntil(
            () => Membership.Cluster.StateOf(cluster.Nodes[0], cluster.Nodes[1]) == MemberState.Dead,
            TimeSpan.FromSeconds(30),
            "it is given up"
        );
        cluster.Members.Network.Heal();
        cluster.Nodes[2].Resume();
        cluster.CheckEverything();
    }

    /// <summary>A node that starts while all others are cut off does not know of them, and must not forget what they may undo. Found by swarm seeds 371 and 650.</summary>
    [Test]
    public void LoneNode_ThatHasMetNobody_KeepsTombstones()
    {
        using var cluster = new CacheCluster(2, keys: Keys).Form();
        cluster.Members.Isolate(cluster.Nodes[1]);
        cluster.Nodes[1].Crash(isMachineOff: true);
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        cluster.Nodes[1].Start();
        WriteAll(cluster, cluster.Nodes[0]);
        cluster.Simulation.Run(TimeSpan.FromSeconds(6));
        WriteAll(cluster, cluster.Nodes[1], lifetime: TimeSpan.FromSeconds(60));
        cluster.Simulation.Run(TimeSpan.FromSeconds(90));
        cluster.Members.Network.Heal();
        cluster.Simulation.Run(TimeSpan.FromSeconds(30));
        cluster.CheckEverything();
    }

    /// <summary>How a node is away.</summary>
    public enum Absent
    {
        Paused,
        CutOff,
        CutOffOneWay,
    }

    private static void Leave(CacheCluster cluster, Absent how)
    {
        var away = cluster.Nodes[1];
        switch (how)
        {
            case Absent.Paused:
                away.Pause();
                break;
            case Absent.CutOff:
                cluster.Members.Isolate(away);
                break;
            case Absent.CutOffOneWay:
                foreach (var other in cluster.Nodes.Where(other => other != away))
                {
                    cluster.Members.SetLoss(other, away, 1);
                }

                break;
        }
    }

    private static void Return(CacheCluster cluster, Absent how)
    {
        if (how == Absent.Paused)
        {
            cluster.Nodes[1].Resume();
        }

        cluster.Members.Network.Heal();
        cluster.Settle();
    }

    private static void WriteAll(CacheCluster cluster, SimulatedNode node, bool isRemove = false, TimeSpan? lifetime = null)
    {
        for (var i = 0; i < Keys; i++)
        {
            Start(cluster.WriteAsync(node, $"k{i}", isRemove, lifetime));
        }
    }

    private static long Entries(CacheCluster cluster) => cluster.Nodes.Sum(node => CacheCluster.CacheOf(node).Store.Statistics.Entries);

    private static async void Start(Task write) => await write;
}
