using System.Text;
using DistCache.Near;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Leases;

/// <summary>
/// A holder has a near copy or a trusted replica, and the cluster is quiet for a while. Then a fault hides a write from the holder. Unlike
/// the judge of the other swarms, this swarm excuses no answer under a lease. It leaves to that judge the reads that a replica answers in
/// place of a primary that it cannot reach.
/// </summary>
public sealed class QuietSwarm
{
    private const int Rounds = 6;

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Holder_ThatMissesAWriteAfterAQuietTime_UsesNoOlderCopy(SeedBatch batch) => Seeds.Run(batch, "quiet");

    internal static string Run(int seed)
    {
        var shape = new Random(seed);
        using var cluster = new CacheCluster(shape.Next(3, 7), seed, hasNearCopies: true, clients: shape.Next(2)).Form();
        var random = cluster.Simulation.Random;
        cluster.Members.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(shape.Next(1, 8)), Duplication = 0.05 };
        for (var round = 1; round <= Rounds; round++)
        {
            var key = $"quiet{random.Next(1_000)}:{round}";
            var owners = cluster.OwnersOf(key, cluster.Nodes[0]);
            var holder = random.GetItems([.. cluster.Nodes.Except([owners[0]])], 1)[0];
            cluster.Set(owners[0], key, 1);
            cluster.Warm(holder, key);
            cluster.Simulation.Run(random.NextDouble() * (random.Next(3) == 0 ? 2 * NodeLease.KeptFor : QuietSite.Gap));

            // A crash comes last, because the cluster takes long to recover from it.
            var writer = round == Rounds && holder != owners[1] ? owners[1] : owners[0];
            Hide(cluster, writer, holder, owners[0]);
            var isAcknowledged = cluster.Finish(CacheCluster.CacheOf(writer).WriteAsync(key, 2));
            for (var reads = 0; reads < 5; reads++)
            {
                var isUnderLease = CacheCluster.CacheOf(holder).Engine.Data.Reader.TryGetHere(Encoding.UTF8.GetBytes(key), out _, out _);
                var read = CacheCluster.CacheOf(holder).ReadAsync(key);
                Assert.That(isAcknowledged && isUnderLease && read is { IsCompleted: true, Result.Value: 1 }, Is.False, () =>
                    $"Read {reads} of {key} at {holder.Name}, owned by {owners[0].Name} and {owners[1].Name}. {cluster.Simulation.Describe()}"
                );
                if (holder.IsPaused)
                {
                    holder.Resume();
                }

                cluster.Simulation.Run(random.NextDouble() * QuietSite.Gap / 2);
            }

            cluster.Members.Network.Heal();
            cluster.Settle();
        }

        Assert.That(cluster.Simulation.Trace.Errors, Is.Empty, cluster.Simulation.Describe);
        return cluster.Simulation.Fingerprint;
    }

    /// <summary>Leaves the writer a way to one arbiter of the holder, and possibly nothing more.</summary>
    private static void Hide(CacheCluster cluster, SimulatedNode writer, SimulatedNode holder, SimulatedNode primary)
    {
        var random = cluster.Simulation.Random;
        if (random.Next(4) == 0)
        {
            holder.Pause();
        }
        else
        {
            CutOneWay(holder);
        }

        if (writer != primary)
        {
            primary.Crash(isMachineOff: random.Next(2) == 0);
        }
        else if (random.Next(2) == 0)
        {
            CutOneWay(cluster.ArbitersOf(holder)[random.Next(2)]);
        }

        void CutOneWay(SimulatedNode other)
        {
            var (from, to) = random.Next(3) > 0 ? (writer, other) : (other, writer);
            cluster.Simulation.Trace.Write(cluster.Simulation.Elapsed, "fault", $"the way from {from.Name} to {to.Name} is cut");
            cluster.Members.SetLoss(from, to, 1);
        }
    }
}
