using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>Chooses the addresses to dial. Leaves out this node's own address and those of live members.</summary>
internal sealed class SeedSelector(MemberTable memberTable, Random random)
{
    /// <summary>
    /// The maximum number of seeds that a node dials at once after it has found other members. A DNS name may resolve to hundreds.
    /// </summary>
    private const int MaximumDials = 16;

    /// <summary>An alias of a live member is dialled with a probability of one in ten, in case it now leads to another node.</summary>
    private const int AliasRecheck = 10;

    private const int MaximumAliases = 1_024;

    /// <summary>
    /// Members by an address at which they responded but which they do not advertise, for example an IP address instead of a name.
    /// </summary>
    private readonly Dictionary<PeerAddress, NodeName> _aliases = [];

    /// <summary>
    /// The seeds to dial, and one dead server. After a partition all seeds may be on one side; the other side's nodes are then found only
    /// as dead members.
    /// </summary>
    public IReadOnlyCollection<PeerAddress> Choose(IEnumerable<PeerAddress> seeds)
    {
        var unknown = WithoutLiveMembers(seeds);
        random.Shuffle(unknown);
        var chosen = unknown.Take(memberTable.LiveOthers.Any() ? MaximumDials : unknown.Length).ToHashSet();
        var dead = WithoutLiveMembers(
            memberTable.Servers.Where(entry => entry.State == MemberState.Dead).Select(entry => entry.Record.Address)
        );
        if (dead.Length > 0)
        {
            chosen.Add(dead[random.Next(dead.Length)]);
        }

        return chosen;
    }

    /// <summary>A few members that were declared dead recently.</summary>
    public IEnumerable<PeerAddress> ChooseDead(long now)
    {
        var dead = WithoutLiveMembers(memberTable.Entries.Where(entry => entry.IsRecentlyDead(now)).Select(entry => entry.Record.Address));
        if (dead.Length > SwimTiming.FanOut)
        {
            random.Shuffle(dead);
        }

        return dead.Take(SwimTiming.FanOut);
    }

    public void Answered(PeerAddress dialled, PeerReply reply)
    {
        if (reply is not ExchangeReply { Members: [var first, ..] })
        {
            return;
        }

        if (first.Address == dialled)
        {
            _aliases.Remove(dialled);
            return;
        }

        if (_aliases.Count >= MaximumAliases)
        {
            _aliases.Clear();
        }

        _aliases[dialled] = first.Identity.Name;
    }

    /// <summary>Leaves out the addresses and aliases of live members.</summary>
    private PeerAddress[] WithoutLiveMembers(IEnumerable<PeerAddress> addresses)
    {
        HashSet<PeerAddress> live = [.. memberTable.LiveOthers.Select(entry => entry.Record.Address), memberTable.Self.Record.Address];
        return [.. addresses.Distinct().Where(address => !live.Contains(address) && !IsAliasOfLive(address))];
    }

    private bool IsAliasOfLive(PeerAddress address) =>
        _aliases.TryGetValue(address, out var name) && memberTable.Find(name) is { IsLive: true } && random.Next(AliasRecheck) != 0;
}
