using System.Collections.Immutable;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Partitioning;
using DistCache.Routing;

namespace DistCache;

/// <summary>An immutable snapshot of the cluster as this node sees it.</summary>
public sealed class ClusterView
{
    private readonly RoutingSnapshot _routing;

    internal ClusterView(RoutingSnapshot routing)
    {
        _routing = routing;
        Members = [.. routing.View.Members.Select(member => ClusterMember.Of(member, routing.SlotMap, routing.IsSelf(member)))];
    }

    /// <summary>All members including this node, ordered by name.</summary>
    public ImmutableArray<ClusterMember> Members { get; }

    /// <summary>
    /// A hash of the slot map, which assigns the keys to their owners. Two nodes with the same hash have the same slot map.
    /// </summary>
    public ulong TableHash => _routing.SlotMap.Hash;

    /// <summary>Gets the names of the nodes that own a key, the primary first. Empty on a client that knows no server.</summary>
    /// <param name="key">The key of an entry, which need not exist.</param>
    /// <exception cref="ArgumentException">The key is not well-formed UTF-16, or is longer than 4 096 bytes of UTF-8.</exception>
    public ImmutableArray<string> OwnersOf(string key)
    {
        ArgumentNullException.ThrowIfNull(key);
        var slot = Slot.Of(EntryKey.Encode(key, stackalloc byte[EntryKey.MaximumBytes], EntryKey.MaximumBytes));
        var names = ImmutableArray.CreateBuilder<string>();
        foreach (var owner in _routing.LacksServers ? [] : _routing.SlotMap.Owners(slot))
        {
            names.Add(_routing.SlotMap.Nodes[owner].Name.ToString());
        }

        return names.ToImmutable();
    }
}

/// <summary>A member in a <see cref="ClusterView"/>.</summary>
/// <param name="NodeName">The member's stable name.</param>
/// <param name="Incarnation">
/// The start time of the member in milliseconds since 1970. A new value means that the member started again, or has dropped its entries.
/// </param>
/// <param name="Address">The address at which peers reach the member.</param>
/// <param name="Zone">The member's failure domain; empty if none is configured.</param>
/// <param name="State">The member's state.</param>
/// <param name="ShareOfSlots">The share of the key space of which the member is the primary, from 0 to 1.</param>
/// <param name="IsSelf">The member is this node.</param>
public sealed record ClusterMember(
    string NodeName,
    long Incarnation,
    string Address,
    string Zone,
    MemberState State,
    double ShareOfSlots,
    bool IsSelf
)
{
    /// <summary>Whether the member holds entries.</summary>
    public ClusterRole Role { get; init; }

    internal static ClusterMember Of(Member member, SlotMap? slotMap, bool isSelf) =>
        new(
            member.Name.ToString(),
            member.Record.Identity.Incarnation,
            member.Address.ToString(),
            member.Record.Zone,
            member.State,
            slotMap?.IndexOf(member.Name) is >= 0 and int index ? slotMap.ShareOf(index) : 0,
            isSelf
        )
        {
            Role = member.IsClient ? ClusterRole.Client : ClusterRole.Server,
        };
}
