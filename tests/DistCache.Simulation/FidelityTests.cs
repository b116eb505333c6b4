using System.Reflection;
using DistCache.Protocol;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation;

/// <summary>The simulated nodes, clocks and links behave as real ones do.</summary>
public sealed class FidelityTests
{
    [Test]
    public void Node_ThatJoins_LeavesReplicaReadsOn()
    {
        using var cluster = new CacheCluster(2).Form();
        cluster.Members.Add().Start();
        cluster.Settle();
        var engine = CacheOf(cluster.Nodes[0]).Engine;
        Assert.That(engine.Data.HeldLeases.WantsReplicaReads(engine.Context.Routing.Current));
    }

    [Test]
    public void Features_OfANodeThatHasCrashed_StayKnown()
    {
        using var cluster = new CacheCluster(2).Form();
        cluster.Nodes[1].Crash();
        Assert.That(cluster.Nodes[0].Transport.FeaturesOf(cluster.Nodes[1].Address), Is.EqualTo(cluster.Nodes[0].Features));
    }

    [Test]
    public void StampedRequest_PassesOnEachPropertyOfARequest()
    {
        Assert.That(DeclaredBy(typeof(StampedRequest)), Is.SupersetOf(DeclaredBy(typeof(PeerRequest))));

        static IEnumerable<string> DeclaredBy(Type type) =>
            type.GetProperties(BindingFlags.Public | BindingFlags.Instance | BindingFlags.DeclaredOnly).Select(static one => one.Name);
    }

    [Test]
    public void Greeting_AfterItsEncoding_StillSkipsTheBackOff() =>
        Assert.That(Wire.Carry(new TouchRequest([]) { IsGreeting = true }, new Entries.HybridClock(TimeProvider.System)).SkipsBackOff);

    [Test]
    public void Clocks_ThatDrift_DifferInSpeedAndFireTheirTimersOnTime()
    {
        var conditions = Conditions.Ideal with { DriftPerMillion = Conditions.DriftForReads };
        using var cluster = new SwarmRun(conditions, new Tally()).Within(static () => new CacheCluster(5)).Form();
        var (second, start) = (TimeSpan.FromSeconds(1), cluster.Simulation.Elapsed);
        List<(TimeSpan Own, TimeSpan True)> waits = [];
        foreach (var time in cluster.Nodes.Select(static node => CacheOf(node).Time))
        {
            var from = time.GetTimestamp();
            time.CreateTimer(_ => waits.Add((time.GetElapsedTime(from), cluster.Simulation.Elapsed - start)), null, second, TimeSpan.Zero);
        }

        cluster.Simulation.Run(2 * second);
        Assert.That(waits.Select(static wait => wait.Own), Is.All.InRange(second, 1.000_001 * second));
        Assert.That(waits[^1].True / waits[0].True, Is.InRange(1.05, 1.1));
    }

    [Test]
    public void Values_OnALinkWithABandwidth_WaitForEachOther()
    {
        using var cluster = new CacheCluster(2).Form();
        cluster.Members.Network.BytesPerSecond = 1_000_000;
        var writes = Task.WhenAll(Enumerable.Range(0, 10).Select(i => cluster.WriteAsync(cluster.Nodes[0], $"k{i}", valueBytes: 10_000)));
        var took = cluster.Simulation.RunUntil(() => writes.IsCompleted, TimeSpan.FromSeconds(1), "the writes end");
        Assert.That(took.TotalMilliseconds, Is.InRange(100, 120));
    }
}
