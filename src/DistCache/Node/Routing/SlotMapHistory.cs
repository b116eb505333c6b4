using DistCache.Entries;
using DistCache.Partitioning;
using DistCache.Protocol;

namespace DistCache.Routing;

/// <summary>The last slot maps that this node has replaced. One thread writes at a time.</summary>
internal sealed class SlotMapHistory(HybridClock clock)
{
    /// <summary>Nodes that stop together cause one slot map each. A slot map takes about 100 KB.</summary>
    private const int Capacity = 16;

    /// <summary>The latest first.</summary>
    private volatile (SlotMap SlotMap, ulong ReplacedAt)[] _replaced = [];

    public void Add(SlotMap replaced) => _replaced = [(replaced, clock.Current), .. _replaced.Take(Capacity - 1)];

    /// <summary>Whether the member owns the slot in the earlier slot map with this hash.</summary>
    public bool IsOwnerIn(ulong slotMapHash, NodeName member, Slot slot) =>
        Array.Exists(_replaced, earlier => earlier.SlotMap.Hash == slotMapHash && Owns(member, slot, earlier.SlotMap));

    /// <summary>
    /// The clock from which a former owner may have missed writes of the slot, if it had all writes up to <paramref name="since"/>. Owning
    /// the slot again later does not count, because the member may not have finished that import.
    /// </summary>
    public ulong OwnedUntil(NodeName member, Slot slot, ulong since)
    {
        var replaced = _replaced;
        var first = Array.FindIndex(replaced, earlier => earlier.ReplacedAt <= since);
        if (first < 0)
        {
            return since;
        }

        var owned = replaced
            .Take(first + 1)
            .Reverse()
            .SkipWhile(earlier => !Owns(member, slot, earlier.SlotMap))
            .TakeWhile(earlier => Owns(member, slot, earlier.SlotMap));
        return Math.Max(since, owned.LastOrDefault().ReplacedAt);
    }

    private static bool Owns(NodeName member, Slot slot, SlotMap slotMap) =>
        slotMap.IndexOf(member) is >= 0 and var index && slotMap.Owners(slot).Contains((ushort)index);
}
