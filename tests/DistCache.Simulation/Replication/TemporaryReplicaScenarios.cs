using System.Text;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Simulation.Replication;

/// <summary>A member in quarantine stands in for a missing owner for five minutes, so it needs the entries from before that time too.</summary>
public sealed class TemporaryReplicaScenarios
{
    private const int Keys = 40;

    /// <summary>A restarted node is held back for a moment if another member answers that it is dead. The slot map stays the same.</summary>
    [Test]
    public void Member_ThatWasHeldBackInQuarantine_GetsTheEntriesThatItLacks()
    {
        using var cluster = Filled(nodes: 3, seed: 1);
        var node = cluster.Nodes[2];
        Quarantine(cluster, node);
        var (cache, view) = (CacheCluster.CacheOf(node), RoutingOf(node).View);
        var heldBack = view.Self with { IsHeldBack = true };
        cache.Engine.Context.Routing.Update(new(heldBack, view.Members.Replace(view.Self, heldBack)));
        cache.Store.Clear();

        cache.Engine.Context.Routing.Update(view);
        cluster.Simulation.Run(cluster.Members.SettleWindow);
        CheckHoldsAll(cluster, node);
    }

    /// <summary>Each of the two members stands in for half of the slots. The slot map does not change when one of them goes.</summary>
    [Test]
    public void TemporaryReplica_WhenAnotherOneCrashes_GetsTheEntriesOfThatOne()
    {
        using var cluster = Filled(nodes: 5, seed: 1, replicaCount: 3);
        var (staying, going) = (cluster.Nodes[3], cluster.Nodes[4]);
        Quarantine(cluster, staying);
        Quarantine(cluster, going);
        Write(cluster, prefix: "later");
        Assert.That(CountHeld(cluster, staying), Is.LessThan(2 * Keys), "the scenario needs entries that only the other member holds");

        going.Crash();
        cluster.Simulation.Run(cluster.Members.SettleWindow * 10);
        CheckHoldsAll(cluster, staying);
    }

    [Test]
    public void Member_ThatStandsInForOtherSlots_DoesNotReturnItsOldCopy()
    {
        using var cluster = Filled(nodes: 5, seed: 1, replicaCount: 3);
        var reader = cluster.Nodes[3];
        Quarantine(cluster, reader);
        Quarantine(cluster, cluster.Nodes[4]);
        var (cache, routing) = (CacheCluster.CacheOf(reader), RoutingOf(reader));
        var key = cluster.History.Keys.First(key => !routing.TemporaryReplicas(Slot.Of(Encoding.UTF8.GetBytes(key))).Any(routing.IsSelf));
        Write(cluster, prefix: "k");
        Assert.That(cache.Held(key)?.Version, Is.LessThan(CacheCluster.CacheOf(cluster.Nodes[0]).Held(key)!.Value.Version));
        cluster.Members.Isolate(reader);

        var read = cache.ReadAsync(key);

        cluster.Simulation.RunUntil(() => read.IsCompleted, 5 * cluster.Options.Timeout, "the read ends");
        Assert.That(read.Result.Answered, Is.False);
    }

    [Test]
    public void OnlyOwner_ThatReturnsIntoQuarantine_IsAskedBeforeItsHandoff()
    {
        using var cluster = Filled(nodes: 4, seed: 1, replicaCount: 0);
        var node = cluster.Nodes[3];
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request: CompareRequest };
        for (var death = 0; death < 2; death++)
        {
            cluster.Simulation.Run(cluster.Members.SettleWindow * 4);
            node.Pause();
            cluster.Simulation.RunUntil(
                () => RoutingOf(cluster.Nodes[0]).Owners.Length == 3,
                TimeSpan.FromMinutes(1),
                "it loses its slots"
            );
            cluster.Simulation.Run(cluster.Members.SettleWindow);
            node.Resume();
        }

        cluster.Simulation.Run(cluster.Members.SettleWindow * 4);

        Assert.That(RoutingOf(node).SelfIndex, Is.Negative);
        cluster.CheckReads();
    }

    private static CacheCluster Filled(int nodes, int seed, int replicaCount = 2)
    {
        var cluster = new CacheCluster(nodes, seed, options: new ReplicationOptions { ReplicaCount = replicaCount }).Form();
        Write(cluster, prefix: "k");
        return cluster;
    }

    private static void Write(CacheCluster cluster, string prefix)
    {
        Task[] writes = [.. Enumerable.Range(0, Keys).Select(i => cluster.WriteAsync(cluster.Nodes[0], $"{prefix}{i}"))];
        cluster.Simulation.RunUntil(() => writes.All(static write => write.IsCompleted), cluster.Options.Timeout, "the writes end");
    }

    private static void Quarantine(CacheCluster cluster, SimulatedNode node)
    {
        for (var death = 0; death < 2; death++)
        {
            node.Crash();
            cluster.Simulation.Run(cluster.Members.SettleWindow * 4);
            node.Start();
            cluster.Simulation.Run(cluster.Members.SettleWindow * 4);
        }
    }

    private static void CheckHoldsAll(CacheCluster cluster, SimulatedNode node)
    {
        Assert.That(RoutingOf(node).IsTemporaryReplica, () => cluster.Simulation.Describe());
        Assert.That(CountHeld(cluster, node), Is.EqualTo(cluster.History.Keys.Count), () => cluster.Simulation.Describe());
    }

    private static int CountHeld(CacheCluster cluster, SimulatedNode node) =>
        cluster.History.Keys.Count(key => CacheCluster.CacheOf(node).Held(key) is not null);

    private static RoutingSnapshot RoutingOf(SimulatedNode node) => CacheCluster.CacheOf(node).Engine.Context.Routing.Current;
}
