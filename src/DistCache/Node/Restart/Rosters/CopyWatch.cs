using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Restart;

/// <summary>
/// Watches whether the cluster has all copies of its entries, to tell what a crash can lose. Not thread-safe: <see cref="RosterKeeper"/>
/// guards it.
/// </summary>
/// <param name="copies">The configured number of copies.</param>
/// <param name="time">The clock.</param>
internal sealed class CopyWatch(int copies, TimeProvider time)
{
    /// <summary>How long all members must have been settled. It covers the delay of their reports, and a round of their logs.</summary>
    private static readonly TimeSpan SettleTime = TimeSpan.FromSeconds(2);

    private readonly OwnerHistory _owners = new(time);

    /// <summary>Null while the members are not settled.</summary>
    private SettledPeriod? _settled;
    private RoutingEpoch? _intactEpoch;

    /// <summary>How many copies each entry of this node certainly has.</summary>
    public int Copies { get; private set; } = copies;

    /// <summary>All members have had all entries of their slots for a while.</summary>
    public bool IsClusterSettled { get; private set; }

    /// <summary>The running members have all entries of the unloaded sets: see <see cref="OwnerHistory"/>.</summary>
    public bool HasLostNothing { get; private set; }

    /// <summary>The slots that this node has owned ever since no set was unloaded. Such sets have no entry of them that it lacks.</summary>
    public SlotSet Intact { get; private set; } = [];

    /// <summary>The value for <see cref="RosterReport.SettledMap"/>.</summary>
    public static ulong SettledMapOf(RoutingSnapshot routing) =>
        routing is { Import.IsComplete: true, HasDeadOwners: false, IsDataPossiblyStale: false, Waiting.IsEmpty: true }
        && routing.LiveServers.All(static member => member.State == MemberState.Alive)
            ? routing.SlotMap.Hash
            : 0;

    /// <summary>Notes the state of the cluster. Call it only while this node is open.</summary>
    /// <param name="routing">This node's routing.</param>
    /// <param name="view">The roster.</param>
    /// <param name="reports">The reports of the other members; null for one that has sent none.</param>
    public void Follow(RoutingSnapshot routing, RosterView view, IEnumerable<RosterReport?> reports)
    {
        var unloaded = view.Unloaded.Count();
        _settled = AreAllSettled(routing, view, reports) ? ContinueOrBegin(routing.Epoch, unloaded) : null;
        IsClusterSettled = _settled is { } period && time.GetElapsedTime(period.Since) >= SettleTime;

        // Fewer owners count at once. More owners count only when they have fetched the entries.
        Copies = IsClusterSettled ? routing.SlotMap.OwnerCount : Math.Min(Copies, routing.SlotMap.OwnerCount);

        _owners.Follow(routing, view, isWhole: IsClusterSettled && unloaded == 0);
        HasLostNothing = _owners.HasOutlived(view.Unloaded);

        var hasOwnEntries = unloaded == 0 && view.HasAllAnswers && routing is { Import.IsComplete: true, HasDeadOwners: false };
        FollowSlots(routing, view, hasOwnEntries);
    }

    /// <summary>This node has loaded entries, which may have no other copy.</summary>
    public void NoteLoad() => (Copies, _settled, IsClusterSettled) = (1, null, false);

    /// <summary>All members have imported their slots of the same slot map, and no set of files is being loaded.</summary>
    private static bool AreAllSettled(RoutingSnapshot routing, RosterView view, IEnumerable<RosterReport?> reports) =>
        SettledMapOf(routing) is not 0 and var map
        && reports.All(report => report?.SettledMap == map)
        && view.Found.All(static found => found.Stage is LoadStage.Held or LoadStage.Shared);

    /// <summary>A new routing epoch or a further unloaded set begins a new period.</summary>
    private SettledPeriod ContinueOrBegin(RoutingEpoch epoch, int unloaded)
    {
        var since = _settled is { } old && old.Epoch == epoch && unloaded <= old.UnloadedSets ? old.Since : time.GetTimestamp();
        return new SettledPeriod(epoch, unloaded, since);
    }

    /// <summary>
    /// While this node has all entries of its slots, they are all intact. Otherwise only those stay intact that it still owns.
    /// </summary>
    private void FollowSlots(RoutingSnapshot routing, RosterView view, bool isWhole)
    {
        if (!view.IsComplete)
        {
            if (!Intact.IsEmpty)
            {
                Intact = [];
            }

            _intactEpoch = null;
        }
        else if (_intactEpoch != routing.Epoch && (isWhole || !Intact.IsEmpty))
        {
            var own = routing.OwnSlots();
            if (!isWhole)
            {
                own.IntersectWith(Intact);
            }

            Intact = own;
            _intactEpoch = isWhole ? routing.Epoch : null;
        }
    }

    private readonly record struct SettledPeriod(RoutingEpoch Epoch, int UnloadedSets, long Since);
}
