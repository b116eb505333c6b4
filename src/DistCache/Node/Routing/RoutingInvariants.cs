using DistCache.Entries;
using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Routing;

/// <summary>What leases, reads and imports assume about one routing snapshot and the next.</summary>
internal static class RoutingInvariants
{
    public static void AssertSuccession(RoutingSnapshot old, RoutingSnapshot next)
    {
        Invariants.Assert(!next.IsClient || (next.SelfIndex < 0 && next.Import.IsComplete), "A client owns and imports nothing.");
        if (old.Epoch == next.Epoch)
        {
            Invariants.Assert(ReferenceEquals(old.SlotMap, next.SlotMap), "A new slot map begins a new epoch.");
            Invariants.Assert(
                old.View.Self.Record.Identity == next.View.Self.Record.Identity,
                "A new incarnation of this node begins a new epoch."
            );
            Invariants.Assert(
                next.Owners.All(owner => owner == RoutingSnapshot.NoServer || old.Knows(owner.Record.Identity)),
                "A new incarnation of an owner begins a new epoch."
            );
        }
        else if (next.OtherServers.Any(member => next.Knows(member.Record.Identity)))
        {
            Invariants.Assert(
                SlotSet.All().All(slot => IsStepWithoutImport(old.RoleOf(slot), next.RoleOf(slot))),
                "While another owner lives, a node imports a slot before it holds or leads that slot."
            );
        }
    }

    /// <summary>Whether a slot may go from one role to the other at the start of an epoch, before anything is imported.</summary>
    private static bool IsStepWithoutImport(SlotRole from, SlotRole to) =>
        to switch
        {
            SlotRole.Primary => from == SlotRole.Primary,
            SlotRole.Replica => from is SlotRole.Primary or SlotRole.Replica,
            _ => true,
        };
}
