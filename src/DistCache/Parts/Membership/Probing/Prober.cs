using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// A probe of one member: first a direct request, then indirect requests through other members, called helpers. The probe fails when its
/// interval is over.
/// </summary>
internal sealed class Probe(NodeIdentity target, PeerAddress address, long helpersAt, long endsAt)
{
    public NodeIdentity Target { get; } = target;

    public PeerAddress Address { get; } = address;

    /// <summary>When helpers are asked, unless the direct request fails sooner.</summary>
    public long HelpersAt { get; } = helpersAt;

    public long EndsAt { get; } = endsAt;

    public HashSet<NodeName> Helpers { get; } = [];

    public bool AreHelpersAsked { get; set; }

    public bool IsDirectOver { get; set; }

    /// <summary>The target's address refused this node's connection.</summary>
    public bool IsRefused { get; set; }

    public int HelpersAnswered { get; set; }

    public int HelpersUnresponsive { get; set; }

    public int HelpersRefused { get; set; }

    public bool IsOver => IsDirectOver && AreHelpersAsked && HelpersAnswered + HelpersUnresponsive == Helpers.Count;
}

/// <summary>
/// The failure detector: probes members (SWIM, Das et al. 2002) with timeouts that depend on local health (Lifeguard). Runs at most one
/// probe of each member at a time.
/// </summary>
internal sealed class Prober(
    MemberTable memberTable,
    GossipMessageBuilder messageBuilder,
    SwimTiming timing,
    LocalHealthMultiplier health,
    SwimActions actions,
    Random random
)
{
    /// <summary>
    /// The maximum number of unclear members that are probed at once. After a partition heals, all members may be unclear.
    /// </summary>
    private const int MaximumUnclearProbes = 32;

    private readonly ProbeOrder _order = new(random);
    private readonly Dictionary<NodeName, Probe> _running = [];

    public long NextDue =>
        _running.Count == 0 ? long.MaxValue : _running.Values.Min(probe => probe.AreHelpersAsked ? probe.EndsAt : probe.HelpersAt);

    /// <summary>Probes the next member of the round, unless it has recently responded to another request.</summary>
    public void StartNext(long now)
    {
        if (
            _order.Next(memberTable.LiveOthers.Select(entry => entry.Name)) is { } name
            && memberTable.Find(name) is { } entry
            && !IsFresh(entry, now)
        )
        {
            Start(entry, now);
        }
    }

    public void Start(MemberEntry entry, long now)
    {
        if (_running.ContainsKey(entry.Name))
        {
            return;
        }

        var interval = timing.ProbeInterval * health.Multiplier;
        var probe = new Probe(entry.Record.Identity, entry.Record.Address, now + (timing.ProbeTimeout * health.Multiplier), now + interval);
        _running.Add(entry.Name, probe);
        var records = messageBuilder.Compose(entry.Record.Identity, now);
        actions.Sends.Add(new SwimRequest(SendKind.Probe, probe.Address, new ProbeRequest(probe.Target, records), interval, Probe: probe));
    }

    /// <summary>Probes some of the members whose state is unclear (<see cref="MemberTable.MembersToProbe"/>).</summary>
    public void ProbeUnclearMembers(long now)
    {
        foreach (var name in memberTable.MembersToProbe.Take(MaximumUnclearProbes).ToArray())
        {
            memberTable.MembersToProbe.Remove(name);
            if (memberTable.Find(name) is { State: not MemberState.Left } entry && entry != memberTable.Self)
            {
                Start(entry, now);
            }
        }
    }

    public void Tick(long now)
    {
        foreach (var probe in _running.Values.ToArray())
        {
            if (probe.EndsAt <= now)
            {
                Conclude(probe, now);
            }
            else if (probe.HelpersAt <= now)
            {
                AskHelpers(probe, now);
            }
        }
    }

    /// <summary>Ends all probes without a result, because this node was paused and may have missed the replies.</summary>
    public void AbandonAll() => _running.Clear();

    /// <summary>Handles the reply to a probe. The records in it have been merged before.</summary>
    public void Replied(SwimRequest send, PeerReply reply, long now)
    {
        var probe = send.Probe!;
        if (!_running.TryGetValue(probe.Target.Name, out var running) || running != probe)
        {
            return;
        }

        if (memberTable.Find(probe.Target.Name)?.Record.Identity != probe.Target)
        {
            // The member has a new incarnation, and this probe was for the previous one.
            _running.Remove(probe.Target.Name);
            return;
        }

        if (send.Kind == SendKind.Probe)
        {
            RepliedDirectly(probe, reply, now);
        }
        else
        {
            RepliedByHelper(probe, send.Helper!, reply, now);
        }

        if (_running.ContainsValue(probe))
        {
            Judge(probe, now);
        }
    }

    /// <summary>True if <paramref name="target"/> itself replied, and not another node at its address.</summary>
    public static bool IsAnswerOf(NodeIdentity target, PeerReply reply) =>
        reply is ProbeReply { Updates: [var first, ..] } && first.Identity.Name == target.Name;

    /// <summary>True if the reply shows that the target is no longer at its address.</summary>
    public static bool IsRefusal(NodeIdentity target, PeerReply reply) =>
        reply is PeerFault { Kind: FaultKind.NotListening or FaultKind.Self }
        || (reply is ProbeReply { Updates: [var first, ..] } && first.Identity.Name != target.Name);

    private void RepliedDirectly(Probe probe, PeerReply reply, long now)
    {
        probe.IsDirectOver = true;
        if (IsAnswerOf(probe.Target, reply))
        {
            Acknowledge(probe);
            return;
        }

        if (IsRefusal(probe.Target, reply))
        {
            probe.IsRefused = true;
            var entry = memberTable.Find(probe.Target.Name)!;
            entry.RefusedAt = now;
            if (entry.IsClaimedDead)
            {
                // Another node declared the member dead, and its address refuses this node's connection: no helper is needed.
                return;
            }

            if (probe.AreHelpersAsked)
            {
                // The refusal came late, so the helpers may have answered before they got theirs. The next probe asks them again.
                memberTable.MembersToProbe.Add(entry.Name);
            }
        }

        AskHelpers(probe, now);
    }

    private void RepliedByHelper(Probe probe, NodeName helper, PeerReply reply, long now)
    {
        if (reply is IndirectProbeReply answer)
        {
            probe.HelpersAnswered++;
            probe.HelpersRefused += answer.Refused ? 1 : 0;
            if (answer.Reached)
            {
                actions.ReachedOnlyByHelper.Add(probe.Target.Name);
                Acknowledge(probe);
            }

            return;
        }

        // Probe a helper that does not respond: if many members died at once, this node detects them all soon.
        probe.HelpersUnresponsive++;
        memberTable.MembersToProbe.Add(helper);
        if (reply is PeerFault { Kind: FaultKind.NotListening } && memberTable.Find(helper) is { } entry)
        {
            entry.RefusedAt = now;
            AskHelper(probe, now);
        }
    }

    private void Acknowledge(Probe probe)
    {
        _running.Remove(probe.Target.Name);
        health.Improve();
        var entry = memberTable.Find(probe.Target.Name)!;
        Reachability.Answered(entry);
        entry.IsClaimedDead = false;
        entry.RefusedAt = long.MinValue;
        if (entry.State == MemberState.Leaving)
        {
            entry.Suspicion = null;
        }
    }

    private void AskHelpers(Probe probe, long now)
    {
        if (probe.AreHelpersAsked)
        {
            return;
        }

        probe.AreHelpersAsked = true;
        for (var i = 0; i < SwimTiming.IndirectProbes; i++)
        {
            AskHelper(probe, now);
        }
    }

    private void AskHelper(Probe probe, long now)
    {
        var candidates = Witnesses(probe, now).Where(entry => !probe.Helpers.Contains(entry.Name)).ToArray();
        if (candidates.Length == 0)
        {
            return;
        }

        var helper = candidates[random.Next(candidates.Length)];
        probe.Helpers.Add(helper.Name);
        var records = messageBuilder.Compose(helper.Record.Identity, now);
        var request = new IndirectProbeRequest(probe.Target, probe.Address, records);
        actions.Sends.Add(
            new SwimRequest(
                SendKind.IndirectProbe,
                helper.Record.Address,
                request,
                Math.Max(1, probe.EndsAt - now),
                Probe: probe,
                Helper: helper.Name
            )
        );
    }

    private IEnumerable<MemberEntry> Witnesses(Probe probe, long now) =>
        memberTable.LiveOthers.Where(entry =>
            entry.State == MemberState.Alive && entry.Name != probe.Target.Name && entry.RefusedAt <= now - (2 * timing.ProbeInterval)
        );

    private void Judge(Probe probe, long now)
    {
        var entry = memberTable.Find(probe.Target.Name)!;
        var needed = Math.Min(SwimTiming.RefusalConfirmations, Witnesses(probe, now).Count());
        if (probe.IsRefused && (entry.IsClaimedDead || probe.HelpersRefused >= needed))
        {
            _running.Remove(probe.Target.Name);
            memberTable.Reachability.Missed(entry);
            End(entry, "its address refuses connections", now);
        }
        else if (probe is { IsRefused: true, IsOver: true } && probe.Helpers.Count < needed)
        {
            // A member has joined since the helpers were chosen, and the refusal now needs its confirmation too.
            AskHelper(probe, now);
        }
        else if (probe.IsOver)
        {
            Conclude(probe, now);
        }
    }

    /// <summary>Ends a probe that neither this node nor a helper could complete.</summary>
    private void Conclude(Probe probe, long now)
    {
        _running.Remove(probe.Target.Name);
        var entry = memberTable.Find(probe.Target.Name);
        if (entry is null || entry.Record.Identity != probe.Target)
        {
            return;
        }

        memberTable.Reachability.Missed(entry);

        // The helpers' requests time out together with the probe, so RepliedByHelper may never hear of them.
        foreach (var helper in probe.HelpersAnswered == 0 ? probe.Helpers : [])
        {
            memberTable.MembersToProbe.Add(helper);
        }

        if (!probe.IsRefused)
        {
            // Helpers that replied "not reached" show that this node's own network works. Unresponsive helpers, or having no helper to ask,
            // suggest that it does not. Each reply cancels one unresponsive helper: if two members died at once, each may be a helper for
            // the other, which is no fault of this node.
            var unresponsive = probe.Helpers.Count - probe.HelpersAnswered;
            health.Worsen(probe.Helpers.Count == 0 ? 1 : Math.Max(0, unresponsive - probe.HelpersAnswered));
        }

        if (!entry.IsLive || IsFresh(entry, now))
        {
            return;
        }

        if (entry.IsClaimedDead)
        {
            End(entry, "others declared it dead, and it does not respond to this node either", now);
        }
        else
        {
            memberTable.Suspect(entry, memberTable.Self.Name, now);
        }
    }

    private void End(MemberEntry entry, string why, long now)
    {
        if (entry.State == MemberState.Leaving)
        {
            memberTable.Mark(entry, MemberState.Left, MemberChange.EndedWhileLeaving + why, now);
        }
        else if (entry.IsLive)
        {
            memberTable.Mark(entry, MemberState.Dead, why, now);
        }
    }

    /// <summary>
    /// True if the member has recently replied on a data connection. A reply does not count if two members advertise the same address,
    /// because the other member may have sent it.
    /// </summary>
    private bool IsFresh(MemberEntry entry, long now) =>
        entry.State == MemberState.Alive && entry.HeardAt > now - timing.ProbeInterval && memberTable.SharerOf(entry) is null;
}
