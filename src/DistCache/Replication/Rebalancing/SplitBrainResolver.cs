using DistCache.Diagnostics;
using DistCache.Guarding;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>
/// Reunites members that meet again after a partition longer than tombstones live: each side may have deleted entries of the other and
/// dropped the tombstones. Until one side has reset and rejoined, each uses a slot map of its own. Every <see cref="Interval"/> this node
/// asks all members for their slot map, and for the members that are stale to them. <see cref="DepartedMembers.FindWinner"/> decides. A
/// node that yields clears its data and takes a new incarnation. That tells the others that it started empty: it is stale to no member, and
/// imports what it owns.
/// </summary>
/// <remarks>
/// A message that lay in a paused process's socket for longer than tombstones live, and is read only after that node has reset, may bring
/// an old entry back.
/// </remarks>
internal sealed class SplitBrainResolver(
    RoutingManager routingManager,
    DepartedMembers departed,
    EntryStore store,
    SlotSync sync,
    Action takeNewIncarnation,
    BackgroundTasks tasks,
    ILogger logger
)
{
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private bool _isPartitioned;

    public void Start() => tasks.RepeatAsync(nameof(SplitBrainResolver), Interval, LookAsync).Forget();

    /// <summary>Clears this node's data. The node then rejoins as if it had just started.</summary>
    /// <param name="told">The members that are stale to the side that it joins.</param>
    public void ResetAndRejoin(IEnumerable<DepartedMember> told)
    {
        // From here on this node accepts nothing from its old side. The second Clear removes entries that were being stored during the
        // first. Both calls come before the new incarnation, since entries that arrive after that must stay.
        departed.Reset(told);
        store.Clear();
        store.Clear();
        takeNewIncarnation();

        // Do not end the reset earlier: the old incarnation is empty now, and would answer that nothing exists.
        departed.EndReset();
        routingManager.Update();
    }

    private async Task LookAsync()
    {
        var routing = routingManager.Current;
        if (routing.IsDataPossiblyStale && !departed.IsDataPossiblyStale)
        {
            routingManager.Update();
        }

        var others = DepartedMembers.OthersIn(routingManager.Members).ToArray();
        var stale = Array.FindAll(others, member => departed.IsStale(member.Record.Identity));
        if (stale.Length > 0 && !_isPartitioned)
        {
            Log.StaleMembersReturned(logger, string.Join(' ', stale.Select(static member => member.Record.Identity)));
        }

        _isPartitioned = stale.Length > 0;
        var asked = _isPartitioned || routing.IsDataPossiblyStale ? others : [];
        var replies = await Task.WhenAll(asked.Select(member => sync.AskAsync(member, routing).AsTask())).ConfigureAwait(false);
        var told = asked
            .Zip(replies)
            .Where(static answer => answer.Second is not null)
            .ToDictionary(static answer => answer.First.Record.Identity, static answer => answer.Second!);
        if (departed.FindWinner(told, routingManager.Members) is { } winner)
        {
            ResetAndRejoin(winner.SelectMany(identity => told[identity].Missing));
            Log.ResetAndRejoined(logger, routingManager.Current.View.Self.Record.Identity);
        }
    }
}
