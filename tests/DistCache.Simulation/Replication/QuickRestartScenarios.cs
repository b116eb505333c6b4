using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Simulation.Commits;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>A primary crashes, and is back before the slot map changes. Its replica learns of that later than other members do.</summary>
public sealed class QuickRestartScenarios
{
    private const string Key = "k";

    /// <summary>Longer than a restart with its import, and shorter than the 167 ms for which an answered ping counts.</summary>
    private static readonly Link Slow = new(TimeSpan.FromMilliseconds(160), TimeSpan.FromMilliseconds(160));

    [Test]
    [ShortRun]
    public void Write_AtAReplicaWhoseViewsComeLate_IsReadFromTheRestartedPrimary([Values] bool isRemoval, [Values(1, 2)] int seed)
    {
        using var cluster = new CacheCluster(4, seed).Form();
        var (primary, replica) = WriteAndCrashPrimary(cluster);
        CacheOf(replica).SlotMapDelay = TimeSpan.FromMilliseconds(500);

        Restart(cluster, primary, TimeSpan.FromSeconds(1));
        Write(cluster, replica, isRemoval);

        cluster.CheckReads();
    }

    [Test]
    [ShortRun]
    public void Write_AtAReplicaThatGetsNoGossip_IsReadFromTheRestartedPrimary([Values(1, 2)] int seed)
    {
        using var cluster = new CacheCluster(4, seed).Form();
        var (primary, replica) = WriteAndCrashPrimary(cluster);
        cluster.Members.Seeds.Remove(replica.Address);
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request: GossipRequest or ProbeRequest };

        // The import tells the replica itself, and needs one more round for that.
        Restart(cluster, primary, TimeSpan.FromMilliseconds(150));
        Write(cluster, replica);

        cluster.CheckReads();
    }

    /// <summary>The replica counts the members before it stores the entry. Meanwhile the primary restarts and imports.</summary>
    [Test]
    public void Write_ThatBeganBeforeTheRestart_IsReadFromTheRestartedPrimary(
        [Values("SET {k}a 2", "INCR {k}a", "SET {k}a 2; SET {k}b 2")] string command,
        [Values(1, 2)] int replicaCount
    )
    {
        var options = new ReplicationOptions { ReplicaCount = replicaCount, MinimumMembers = 3 };
        using var port = new PortCluster(new CacheCluster(5, options: options));
        var (cluster, network) = (port.Cluster, port.Simulation.Network);
        port.Ask("SET {k}a 1");
        var (primary, replica) = WriteAndCrashPrimary(cluster);
        port.Simulation.Run(TimeSpan.FromMilliseconds(200));
        foreach (var other in cluster.Members.Others(replica))
        {
            network[replica.Address, other.Address] = Slow;
        }

        var write = PortCluster.RunAsync(replica, command);
        port.Simulation.Run(TimeSpan.FromMilliseconds(5));
        network.Heal();
        Restart(cluster, primary, TimeSpan.FromMilliseconds(150));
        Assert.That(write.IsCompleted, Is.False, "The write must still be waiting.");
        network[replica.Address, primary.Address] = new(Slow.MinimumDelay / 4, Slow.MaximumDelay / 4);

        Assert.That(port.Await(write), Is.AnyOf("OK", "2"), port.Simulation.Describe);
        Assert.That(port.Await(PortCluster.RunAsync(primary, "GET {k}a")), Is.EqualTo("2"), port.Simulation.Describe);
    }

    [Test]
    public void Import_FromAReplicaThatNeverLearnsOfTheRestart_Ends()
    {
        using var cluster = new CacheCluster(4).Form();
        var (primary, replica) = WriteAndCrashPrimary(cluster);
        CacheOf(replica).SlotMapDelay = TimeSpan.FromHours(1);

        primary.Start();
        cluster.Simulation.Run(TimeSpan.FromSeconds(10));
        Assert.That(RoutingOf(primary).Import.IsComplete, Is.False, "The replica may still write without the primary.");
        Write(cluster, replica);
        cluster.CheckReads();

        cluster.Simulation.RunUntil(() => RoutingOf(primary).Import.IsComplete, TimeSpan.FromSeconds(10), "the import ends");
        cluster.CheckReads();
    }

    private static (SimulatedNode Primary, SimulatedNode Replica) WriteAndCrashPrimary(CacheCluster cluster)
    {
        var owners = cluster.OwnersOf(Key, cluster.Nodes[0]);
        Write(cluster, owners[1]);
        owners[0].Crash();
        cluster.Members.RunUntilAll(cluster.Members.Others(), owners[0], MemberState.Dead, TimeSpan.FromSeconds(2));
        return (owners[0], owners[1]);
    }

    private static void Restart(CacheCluster cluster, SimulatedNode node, TimeSpan limit)
    {
        node.Start();
        cluster.Simulation.RunUntil(
            () => CacheOf(node).HasStarted && RoutingOf(node) is { SelfIndex: >= 0, IsAlone: false, Import.IsComplete: true },
            limit,
            "the restarted node has imported its slots"
        );
    }

    private static void Write(CacheCluster cluster, SimulatedNode node, bool isRemoval = false)
    {
        var write = cluster.WriteAsync(node, Key, isRemoval);
        cluster.Simulation.RunUntil(() => write.IsCompleted, cluster.Options.Timeout, "the write ends");
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, cluster.Simulation.Describe);
    }

    private static RoutingSnapshot RoutingOf(SimulatedNode node) => CacheOf(node).Engine.Context.Routing.Current;
}
