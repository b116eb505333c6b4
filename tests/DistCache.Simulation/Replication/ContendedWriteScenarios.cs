namespace DistCache.Simulation.Replication;

/// <summary>Several nodes keep writing one key, so owners often refuse a version because they have a higher one.</summary>
public sealed class ContendedWriteScenarios
{
    /// <summary>A write that all other owners have refused must not wait for the suspended owner, nor for a pause of its rivals.</summary>
    [Test]
    [Category("Slow")]
    public void Writes_WhileAnOwnerIsSuspended_AreAllAcknowledged([Range(0, 2)] int owner, [Range(1, 4)] int seed)
    {
        var options = new ReplicationOptions { ReplicaCount = 2, WriteAck = WriteAck.All };
        using var cluster = new CacheCluster(6, seed, keys: 1, options: options, profile: ClusterProfile.Lan)
        {
            OperationsPerFourWrites = 4,
        }.Form();
        var paused = cluster.OwnersOf("k0", cluster.Nodes[0])[owner];
        cluster.Members.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(20) };

        paused.Pause();
        cluster.StartLoad(operationsPerSecond: 50);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        cluster.StopLoad();

        Assert.That(cluster.UnacknowledgedWrites, Is.Zero, cluster.Simulation.Describe);
    }
}
