using System.Buffers;
using DistCache.Entries;
using DistCache.Simulation.Replication;
using DistCache.Storage;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Commits;

/// <summary>Commits on stores that are full, have their values on disk, or are written by another thread.</summary>
public sealed class CommitStorageScenarios
{
    [Test]
    public void PlainWrite_BetweenTheLeadersCheckAndItsStore_Stays([Values(1, 3)] int nodes, [Values] bool hasLowerVersion)
    {
        using var port = new PortCluster(new(nodes));
        var leader = CacheOf(port.Leader);
        var earlier = leader.Clock.Next();
        leader.Store.Journal = new BeforeCommit(() =>
        {
            var routing = leader.Engine.Context.Routing.Current;
            var version = new EntryVersion(hasLowerVersion ? earlier : leader.Clock.Next(), routing.Origin);
            leader.Engine.Data.ReplicaWrites.Apply(
                new("{k}b"u8.ToArray(), version, RemainingTime.Unlimited, default, "70"u8.ToArray()),
                out _
            );
        });

        Assert.That(port.Ask("DECR {k}a; INCR {k}b", "GET {k}a", "GET {k}b"), Is.EqualTo("OK|-1|70"));
        Assert.That(
            CacheOf(port.Replica).Store.VersionOf("{k}b"u8) <= leader.Store.VersionOf("{k}b"u8),
            Is.True,
            "Repair must keep the write."
        );
    }

    [Test]
    [Category("Slow")]
    public void Lists_WhoseValuesAreOnDisk_AreChangedOnEachOwner()
    {
        using var port = new PortCluster(new(2, clients: 1, hasTier: true));
        port.Ask($"RPUSH {{k}}a {new string('x', 9_000)} y", $"RPUSH {{k}}b {new string('x', 9_000)}");
        for (var i = 0; i < 5_000 && !AreOnDisk(); i++)
        {
            port.Ask($"SETRANGE filler{i} 9000 x");
        }

        Assert.That(AreOnDisk(), Is.True);
        Assert.That(port.Ask("RPOPLPUSH {k}a {k}b", "LLEN {k}a", "LLEN {k}b"), Is.EqualTo("y|1|2"));
        port.Leader.Crash();
        port.Cluster.Settle();
        Assert.That(port.Ask("LLEN {k}a", "LLEN {k}b"), Is.EqualTo("1|2"));

        bool AreOnDisk() => port.Cluster.Servers.All(static node => IsOnDisk(node, "{k}a"u8) && IsOnDisk(node, "{k}b"u8));

        static bool IsOnDisk(SimulatedNode node, ReadOnlySpan<byte> key) =>
            CacheOf(node).Store.Read(key, new byte[10_000], renew: false, out _, out _) == LookupOutcome.OnDisk;
    }

    [Test]
    [Category("Slow")]
    public void Rename_WithAFullReplica_IsRefusedAndSurvivesTheLeadersCrash()
    {
        using var port = new PortCluster(new(2, clients: 1, sizeLimit: 2 << 20, eviction: Eviction.None));
        port.Ask("SETRANGE {k}a 199999 x");
        var replica = CacheOf(port.Replica);
        Fill(replica);

        var reply = port.Ask("RENAME {k}a {k}b");
        Assert.That(replica.Store.VersionOf("{k}b"u8), Is.Default, "The replica must be full.");
        port.Simulation.Run(TimeSpan.FromSeconds(5));
        port.Leader.Crash();
        port.Simulation.Run(TimeSpan.FromSeconds(30));

        Assert.That(port.Ask("EXISTS {k}a", "EXISTS {k}b"), Is.EqualTo("1|0"));
        Assert.That(reply, Does.StartWith("OOM"));
    }

    [Test]
    public void Rename_WithOneOfTwoReplicasFull_IsRefused()
    {
        using var port = new PortCluster(new(3, options: new() { ReplicaCount = 2 }, sizeLimit: 2 << 20, eviction: Eviction.None));
        port.Ask("SETRANGE {k}a 199999 x");
        Fill(CacheOf(port.Replica));

        Assert.That(port.Ask("RENAME {k}a {k}b"), Does.StartWith("OOM"));
        Assert.That(port.Ask("EXISTS {k}a", "EXISTS {k}b"), Is.EqualTo("1|0"));
    }

    private static void Fill(CacheProcess replica)
    {
        for (var i = 0; i < 100; i++)
        {
            var version = new EntryVersion(replica.Clock.Next(), replica.Engine.Context.Routing.Current.Origin);
            replica.Engine.Data.ReplicaWrites.Take(
                new((byte[])[.. "{k}f"u8, (byte)i], version, RemainingTime.Unlimited, default, new byte[30_000]),
                out _
            );
        }
    }

    /// <summary>Stands in for a thread that runs just before the store gets the entries of a commit.</summary>
    private sealed class BeforeCommit(Action race) : IEntryJournal
    {
        public void RecordTogether(Action store)
        {
            race();
            store();
        }

        public void Stored(ReadOnlySpan<byte> key, in EntryInfo info, in ReadOnlySequence<byte> value) { }

        public void Used(ReadOnlySpan<byte> key, EntryVersion version, long lastAccess) { }

        public void Forgotten(ReadOnlySpan<byte> key, EntryVersion version) { }

        public void Evicted(ReadOnlySpan<byte> key, EntryVersion version, bool leavesTombstone) { }

        public void Cleared(in PrefixClear clear) { }

        public void ClearedAll() { }
    }
}
