using System.Buffers;
using System.Text;
using DistCache.Entries;
using DistCache.Storage;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>Gives a new cluster the state of one that has run for long: departed members, full tombstones and full memory.</summary>
internal static class AgedCluster
{
    /// <summary>A small budget and long keys keep the number of entries low, and the simulation fast.</summary>
    public const long SizeLimit = 2 << 20;

    private const int KeyBytes = 900;
    private const int ValueBytes = 8_000;
    private const int MostEntries = 20_000;

    /// <summary>Ages a settled cluster, if the conditions of the run ask for that.</summary>
    public static void AgeIfAsked(CacheCluster cluster)
    {
        if (!cluster.IsAged)
        {
            return;
        }

        LoseMembers(cluster);
        Fill(cluster, EntryFlags.Tombstone, isFull: static store => store.TombstonesDropped > 0);
        Fill(cluster, EntryFlags.None, isFull: static store => store.EvictedForSize > 0);
        cluster.Simulation.Tally.Reach(Goal.AgedCluster);
    }

    /// <summary>One server leaves and one loses power. Neither returns.</summary>
    private static void LoseMembers(CacheCluster cluster)
    {
        var (leaver, victim) = (cluster.AddServer(), cluster.AddServer());
        leaver.Start();
        victim.Start();
        Settle();
        leaver.Leave();
        cluster.Simulation.RunUntil(() => !leaver.IsRunning, TimeSpan.FromMinutes(1), "it leaves");
        victim.Crash(isMachineOff: true);
        Settle();
        cluster.Simulation.Remove(leaver);
        cluster.Simulation.Remove(victim);

        void Settle()
        {
            cluster.Settle();
            cluster.Simulation.Run(4 * cluster.Members.SettleWindow);
            cluster.Settle();
        }
    }

    /// <summary>Stores entries directly at their owners, until every server is full.</summary>
    private static void Fill(CacheCluster cluster, EntryFlags flags, Func<MemoryStatistics, bool> isFull)
    {
        var (writer, isRemoval) = (CacheOf(cluster.Nodes[0]), flags == EntryFlags.Tombstone);
        var routing = writer.Engine.Context.Routing.Current;
        var lifetime = isRemoval ? routing.TombstoneTime(cluster.Options) : RemainingTime.Unlimited;
        var value = new ReadOnlySequence<byte>(new byte[isRemoval ? 0 : ValueBytes]);
        for (var number = 0; !cluster.Servers.All(server => isFull(CacheOf(server).Store.Statistics)); number++)
        {
            Assert.That(number, Is.LessThan(MostEntries), "The servers do not fill up.");
            var key = isRemoval ? $"removed{number}".PadRight(KeyBytes) : $"old{number}";
            var version = new EntryVersion(writer.Clock.Next(), routing.Origin);
            foreach (var owner in cluster.OwnersOf(key, routing).Select(CacheOf))
            {
                var now = owner.Time.GetUtcNow().ToUnixTimeMilliseconds();
                owner.Clock.TryMerge(version.Clock);
                owner.Store.Apply(
                    Encoding.UTF8.GetBytes(key),
                    new EntryInfo(version, lifetime.ToExpiration(now), now, flags),
                    value,
                    out _
                );
            }
        }
    }
}
