using DistCache.Replication;
using DistCache.Routing;

namespace DistCache.Engine;

/// <summary>
/// Knows which copies other members may lack or hold in an outdated version. The <see cref="DataPath"/> keeps and consults these records,
/// and the <see cref="RepairPart"/> works them off.
/// </summary>
internal sealed class CopyTracking
{
    public CopyTracking(NodeContext context, DepartedMembers departed)
    {
        var (routing, store, peerClient, tasks, clock, time, replication, logger) = context;
        Departed = departed;
        SlotSync = new SlotSync(routing, store, peerClient, departed, tasks, time, replication);
        Lagging = new LaggingMembers(routing, departed, store, clock);
        Hints = new HintedHandoff(routing, peerClient, SlotSync, Lagging, store, tasks, time);
        Stable = new StableTimestamp(clock, time, replication);
        Outdated = new OutdatedCopies(routing, Lagging, store, Stable, time, replication.Timeouts, logger);
    }

    public DepartedMembers Departed { get; }

    public SlotSync SlotSync { get; }

    public LaggingMembers Lagging { get; }

    public HintedHandoff Hints { get; }

    public StableTimestamp Stable { get; }

    public OutdatedCopies Outdated { get; }
}
