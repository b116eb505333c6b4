using System.Collections.Immutable;
using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>One member in a view.</summary>
/// <param name="Record">The member's current record.</param>
/// <param name="IsSettled">The slot map includes the member. Members are added and removed after the settle window.</param>
/// <param name="IsHeldBack">
/// The member does not respond at the address that it advertises. For this node: the others cannot reach it there.
/// </param>
/// <param name="IsQuarantined">The member has lost its slots repeatedly, and stays out of the slot map for minutes.</param>
internal sealed record Member(MemberRecord Record, bool IsSettled, bool IsHeldBack = false, bool IsQuarantined = false)
{
    public NodeName Name => Record.Identity.Name;

    public PeerAddress Address => Record.Address;

    public MemberState State => Record.State;

    public bool IsClient => Record.IsClient;

    /// <summary>The member still takes part in the cluster.</summary>
    public bool IsLive => State is MemberState.Alive or MemberState.Suspect or MemberState.Leaving;
}

/// <summary>An immutable snapshot of the membership.</summary>
/// <param name="Self">This node.</param>
/// <param name="Members">
/// All members ordered by name, including this node. Members that died or left stay in it for a retention time.
/// </param>
internal sealed record MembershipView(Member Self, ImmutableArray<Member> Members)
{
    /// <summary>The members without the clients.</summary>
    public IEnumerable<Member> Servers => Members.Where(static member => !member.IsClient);

    /// <summary>The servers that were declared dead. They may only be paused or cut off, and still have their entries.</summary>
    public IEnumerable<Member> DeadServers => Servers.Where(static server => server.State == MemberState.Dead);

    public Member? Find(NodeName name)
    {
        foreach (var member in Members)
        {
            if (member.Name == name)
            {
                return member;
            }
        }

        return null;
    }
}
