using DistCache.Membership;

namespace DistCache.Simulation;

/// <summary>Observes a run. If an invariant is broken, the checker fails the run and says what it found.</summary>
internal interface IChecker
{
    /// <summary>Called when a node's view of the members has changed.</summary>
    void CheckView(SimulatedNode node, MembershipView before, MembershipView after) { }

    /// <summary>Called when all faults have ended and the cluster has had time to recover.</summary>
    void CheckQuiet(Simulation simulation) { }
}
