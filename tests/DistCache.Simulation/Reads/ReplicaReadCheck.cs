using DistCache.Entries;

namespace DistCache.Simulation.Replication;

/// <summary>
/// The promise of a replica's lease, which also holds during faults: a replica that answers by itself has every acknowledged write that
/// its primary had at the acknowledgement.
/// </summary>
internal sealed class ReplicaReadCheck(CacheCluster cluster)
{
    private readonly Dictionary<(string Key, CacheProcess Primary), EntryVersion> _acknowledged = [];

    /// <summary>The number of reads that replicas have answered by themselves.</summary>
    public int Reads { get; private set; }

    /// <summary>With DISTCACHE_REPLICA_READS=1, changes a swarm's random options so that they allow replica reads.</summary>
    public static ReplicationOptions Adjust(ReplicationOptions options)
    {
        if (Environment.GetEnvironmentVariable("DISTCACHE_REPLICA_READS") == "1")
        {
            options.ReplicaCount = Math.Max(1, options.ReplicaCount);
            (options.WriteAck, options.ReadFrom) = (options.ReplicaCount == 1 ? WriteAck.Majority : WriteAck.All, ReadFrom.Primary);
        }

        return options;
    }

    public void Acknowledged(SimulatedNode writer, Write write)
    {
        if (PrimaryOf(write.Key, writer) is { } primary && primary.Held(write.Key) is (var version, { } value) && value == write.Value)
        {
            _acknowledged[(write.Key, primary)] = version;
        }
    }

    public void Answered(SimulatedNode replica, string key, EntryVersion version)
    {
        Reads++;
        cluster.Simulation.Tally.Reach(Goal.ReplicaRead);
        if (PrimaryOf(key, replica) is { } primary && version < _acknowledged.GetValueOrDefault((key, primary)))
        {
            cluster.Simulation.Trace.Errors.Add(
                $"At {cluster.Simulation.Elapsed} the replica {replica.Name} returned an older value of {key} than was acknowledged."
            );
        }
    }

    private CacheProcess? PrimaryOf(string key, SimulatedNode viewer)
    {
        var routing = CacheCluster.CacheOf(viewer).Engine.Context.Routing.Current;
        var primary = routing[routing.SlotMap.Owners(Slot.Of(System.Text.Encoding.UTF8.GetBytes(key)))[0]].Record.Identity;
        return cluster.Simulation.RunningNodes.Select(CacheCluster.CacheOf).FirstOrDefault(process => process.Identity == primary);
    }
}
