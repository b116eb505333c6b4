using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Storage;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>
/// Drops entries that this node does not own: after a change of the slot map, after it was a temporary replica, and before it leaves. It
/// offers each batch to every owner under the same slot map, and drops only what all of them have. While this node replaces missing owners
/// it drops nothing. A leaving node also offers its entries to the temporary replicas that stay.
/// </summary>
/// <remarks>
/// New owners import from this node as well. This node compares nevertheless, because a write that is in flight under the old slot map may
/// arrive here after a new owner has finished its import.
/// </remarks>
internal sealed class SlotHandoff(RoutingManager ownership, EntryStore memory, SlotSync sync, StableTimestamp stable, BackgroundTasks tasks, ILogger logger)
{
    /// <summary>How often this node checks whether it has entries that it does not own.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>The same for a leaving node, since its host waits for it.</summary>
    private static readonly TimeSpan LeavingInterval = TimeSpan.FromMilliseconds(50);

    private int _isReleasing;

    /// <summary>
    /// For a temporary replica: the clock up to which the owners have its entries, and the import that was current then. It changes with an
    /// owner's incarnation.
    /// </summary>
    private (SlotImportState? Under, ulong UpTo) _offered;

    /// <summary>Whether this node owns all slots of which it has entries.</summary>
    public bool IsDone => Foreign(ownership.Current).IsEmpty;

    public void Start() => _ = tasks.RepeatAsync(nameof(SlotHandoff), Interval, ReleaseOnceAsync);

    /// <summary>This node leaves: rounds follow each other closely until no such entry is left.</summary>
    public void Hurry() => _ = tasks.RepeatAsync(nameof(SlotHandoff), LeavingInterval, ReleaseOnceAsync, isDone: () => IsDone);

    private SlotSet Foreign(RoutingSnapshot routing) => [.. memory.HeldSlots().Where(slot => routing.StandingOf(slot) == SlotRole.NonOwner)];

    /// <summary>Runs one round at a time: two would offer everything twice.</summary>
    private async Task ReleaseOnceAsync()
    {
        if (Interlocked.Exchange(ref _isReleasing, 1) != 0)
        {
            return;
        }

        try
        {
            await ReleaseAllAsync(ownership.Current).ConfigureAwait(false);
        }
        finally
        {
            Volatile.Write(ref _isReleasing, 0);
        }
    }

    private async Task ReleaseAllAsync(RoutingSnapshot routing)
    {
        // A node with possibly stale data has no role for any slot, and its offers would be empty.
        if (routing.IsDataPossiblyStale)
        {
            return;
        }

        var foreign = Foreign(routing);
        var (limit, areAllHeld) = (stable.Limit, true);
        var offered = routing.IsTemporaryReplica && ReferenceEquals(_offered.Under, routing.Import) ? _offered.UpTo : 0;
        var cursor = default(ScanCursor);
        var released = 0;
        for (var isEnd = foreign.IsEmpty; !isEnd && ownership.IsCurrent(routing);)
        {
            var batch = new KeyCollector<KeyVersion>((key, info) => info.Version.Clock > offered ? new KeyVersion(key.ToArray(), info.Version) : null);
            isEnd = memory.Visit(foreign, ref cursor, batch);
            var lacking = await OfferAsync(batch.Entries, routing).ConfigureAwait(false);
            foreach (var entry in batch.Entries)
            {
                // In a new slot map this node may own the entry.
                var isHeld = !lacking.Contains(entry) && ownership.IsCurrent(routing);
                areAllHeld &= isHeld;
                released += isHeld && !routing.IsTemporaryReplica && memory.Forget(entry.Key.Span, entry.Version) ? 1 : 0;
            }
        }

        _offered = areAllHeld ? (routing.Import, limit) : default;

        if (released > 0)
        {
            Log.EntriesReleased(logger, released);
        }
    }

    /// <summary>Offers a batch to all owners of its entries. Returns those that an owner still lacks.</summary>
    private async ValueTask<HashSet<KeyVersion>> OfferAsync(IReadOnlyList<KeyVersion> entries, RoutingSnapshot routing)
    {
        var offers = await Task.WhenAll(entries
            .SelectMany(entry => TakersOf(entry, routing), (entry, taker) => (taker, entry))
            .GroupBy(static item => item.taker, static item => item.entry)
            .Select(async group =>
            {
                var (lacking, _) = await sync.OfferAsync(group.Key, [.. group], routing).ConfigureAwait(false);
                return routing.Table.IndexOf(group.Key.Name) >= 0 ? lacking : [];
            })).ConfigureAwait(false);
        return [.. offers.SelectMany(static lacking => lacking)];
    }

    /// <summary>
    /// All owners. If there are too few, also the temporary replicas, unless this node is one: these are asked once, and may refuse.
    /// </summary>
    private static IEnumerable<Member> TakersOf(KeyVersion entry, RoutingSnapshot routing)
    {
        var slot = Slot.Of(entry.Key.Span);
        var owners = routing.Table.Owners(slot).ToArray().Select(index => routing[index]);
        return routing.IsTemporaryReplica ? owners : owners.Concat(routing.TemporaryReplicas(slot));
    }
}
