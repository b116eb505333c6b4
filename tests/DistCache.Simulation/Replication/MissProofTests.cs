using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Routing;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>A node that is asked as a holder does not check its lease, so its role is not always a proof.</summary>
internal sealed class MissProofTests
{
    private static readonly Slot Slot = Slot.Of("k"u8);

    [Test]
    public void Holder_ThatFailedAsAnOwner_ProvesNothingUntilItAnswersAsOne(
        [Values(null, FaultKind.TimedOut, FaultKind.Unreachable)] FaultKind? fault,
        [Values] bool isInALaterRound
    )
    {
        var (routing, owner) = Form();
        var complete = Reply(ReadOutcome.Miss, SlotRole.Replica, routing.SlotMap.Hash);
        var proof = default(MissProof);
        PeerReply failure = fault is { } kind ? new PeerFault(kind, "No answer.") : complete with { Role = SlotRole.Importing };
        proof.Add(owner, failure, routing, wasAskedAsOwner: true);
        if (isInALaterRound)
        {
            proof.BeginRound();
        }

        proof.Add(owner, complete, routing, wasAskedAsOwner: false);
        Assert.That(proof.IsGivenByOwners(Slot, routing), Is.False);

        proof.Add(owner, complete, routing, wasAskedAsOwner: true);
        Assert.That(proof.IsGivenByOwners(Slot, routing), Is.True);
    }

    [Test]
    public void Holder_WithATombstone_ProvesItOnlyUnderTheSameSlotMap([Values] bool isSame)
    {
        var (routing, owner) = Form();
        var proof = default(MissProof);

        var hash = isSame ? routing.SlotMap.Hash : ~routing.SlotMap.Hash;
        proof.Add(owner, Reply(ReadOutcome.Tombstone, SlotRole.Replica, hash), routing, wasAskedAsOwner: false);

        Assert.That(proof.IsGivenByOwners(Slot, routing), Is.EqualTo(isSame));
    }

    private static (RoutingSnapshot Routing, PeerAddress Owner) Form()
    {
        using var cluster = new CacheCluster(3).Form();
        var routing = CacheOf(cluster.Nodes[0]).Engine.Context.Routing.Current;
        return (routing, routing[routing.SlotMap.Owners(Slot)[^1]].Address);
    }

    private static ReadReply Reply(ReadOutcome outcome, SlotRole role, ulong slotMapHash) =>
        new(outcome, role, slotMapHash, default, default, default);
}
