using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Storage;
using DistCache.Tests.Replication;
using DistCache.Tests.Storage;

namespace DistCache.Tests.Sources;

/// <summary>A pending value is handed off to owners that have no capacity for it.</summary>
internal sealed class FullOwnerTests
{
    [Test]
    public void Record_ThatItsOwnersRefuse_IsKeptUntilTheyHaveCapacity()
    {
        using var cluster = new InMemoryCluster("a", "b", "c");
        var key = Key(0);
        var owners = cluster.OwnersOf(key).ToArray();
        var holder = cluster.Nodes.Except(owners).Single();
        var old = new EntryVersion(holder.Clock.Next(), 1);
        var others = Enumerable.Range(1, 10_000).Select(Key).Where(other => !cluster.OwnersOf(other).Contains(holder)).Take(1_800).ToList();
        foreach (var owner in owners)
        {
            Take(owner, key, old, length: 1);
            Assert.That(others.ConvertAll(other => Take(owner, other, old, length: 30_000)), Does.Contain(ApplyOutcome.TooLarge));
        }

        Take(holder, key, new EntryVersion(holder.Clock.Next(), 1), length: 31_000);
        cluster.Time.Advance(3 * SlotHandoff.Interval);
        Assert.That(holder.Store.Get(key), Is.Not.Null);
        Assert.That(owners.Select(owner => owner.Store.Get(key)), Is.All.Null, "the older value is gone");

        Array.ForEach(owners, owner => others.ForEach(other => owner.Store.Forget(other, old)));
        cluster.Time.Advance(3 * SlotHandoff.Interval);
        Assert.That(owners.Select(owner => owner.Store.Get(key)?.Length), Is.All.EqualTo(31_000));
        Assert.That(holder.Store.Get(key), Is.Null);
    }

    [Test]
    public void Records_ThatAnOwnerRefuses_HoldUpNoRepairOfOtherEntries()
    {
        using var cluster = new InMemoryCluster("a", "b");
        var (a, b) = (cluster.Nodes[0], cluster.Nodes[1]);
        var version = new EntryVersion(a.Clock.Next(), 1);
        Assert.That(
            Enumerable.Range(100, 1_800).Select(i => Take(b, Key(i), version, length: 30_000)).ToList(),
            Does.Contain(ApplyOutcome.TooLarge)
        );
        Enumerable.Range(0, 10).ToList().ForEach(i => Take(a, Key(i), version, length: 31_000));
        var ordinary = Enumerable.Range(0, 3_000).Select(static i => TierFace.Key($"{i}")).ToList();
        ordinary.ForEach(key => Take(a, key, version, length: 1));

        cluster.Time.Advance(3 * AntiEntropy.Interval);
        Assert.That(ordinary.Count(key => b.Store.Get(key) is null), Is.Zero);
    }

    private static byte[] Key(int number) => [.. KeySpaces.SourceRecord.Prefix, .. TierFace.Key($"items:{number}")];

    private static ApplyOutcome Take(InMemoryNode node, byte[] key, EntryVersion version, int length) =>
        node.Engine.Data.ReplicaWrites.Take(
            new EntryRecord(key, version, RemainingTime.Unlimited, EntryFlags.None, new byte[length]),
            out _
        );
}
