namespace DistCache.Simulation.Replication;

/// <summary>The smaller side of a partition stops writing before it notices that the others are gone.</summary>
public sealed class MinimumMembersScenarios
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(5);

    [Test]
    [ShortRun]
    public void SmallerSide_AfterOneLease_AcknowledgesNoWrite([Values(3, 5)] int nodes, [Range(1, 3)] int seed)
    {
        using var cluster = new CacheCluster(nodes, seed, options: new ReplicationOptions { MinimumMembers = (nodes / 2) + 1 }).Form();
        var smaller = cluster.Nodes.Take(nodes / 2).ToArray();
        WriteAll(cluster, smaller, TimeSpan.FromSeconds(1));
        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, () => cluster.Simulation.Describe());

        cluster.Members.Cut(smaller, cluster.Nodes.Except(smaller));
        WriteAll(cluster, smaller, cluster.Options.Timeout / 5);
        var before = cluster.History.Acknowledged;
        WriteAll(cluster, smaller, TimeSpan.FromSeconds(10));
        Assert.That(cluster.History.Acknowledged, Is.EqualTo(before), () => cluster.Simulation.Describe());

        cluster.Members.Network.Heal();
        cluster.Settle();
        WriteAll(cluster, smaller, TimeSpan.FromSeconds(1));
        Assert.That(cluster.History.Acknowledged, Is.GreaterThan(before), "they write again");
    }

    private static void WriteAll(CacheCluster cluster, SimulatedNode[] nodes, TimeSpan time)
    {
        var end = cluster.Simulation.Elapsed + time;
        for (var i = 0; cluster.Simulation.Elapsed < end; i++)
        {
            _ = cluster.WriteAsync(nodes[i % nodes.Length], $"k{i % 40}");
            cluster.Simulation.Run(Pause);
        }
    }
}
