using System.Collections.Immutable;
using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// The membership protocol (SWIM with Lifeguard, docs/internals/architecture.md) as a state machine without clock, tasks or locks. Its
/// input is a message, a reply or a tick, with the current time. Its output, requests to send and state changes, is taken with
/// <see cref="TakeActions"/>. Not thread-safe.
/// </summary>
internal sealed class Swim
{
    private readonly SwimTiming _timing;
    private readonly bool _isNamedByAddress;
    private readonly Random _random;
    private readonly LocalHealthMultiplier _health = new();
    private readonly SwimActions _actions = new();
    private readonly GossipMessageBuilder _messageBuilder;
    private readonly MemberTable _memberTable;
    private readonly Prober _prober;
    private readonly NameConflictDetector _nameConflicts;
    private readonly RecordMerger _merger;
    private readonly SeedSelector _seedSelector;
    private long _nextProbe;
    private long _nextGossip;
    private long _nextExchange;
    private long _nextRedial;
    private long _nextLook;

    /// <summary>When the next tick was due. If the next call comes much later, the process was paused.</summary>
    private long _wakeAt = long.MaxValue;

    public Swim(MembershipSettings settings, long incarnation, Random random, SwimTime now)
    {
        _timing = SwimTiming.Of(settings.Profile);
        _isNamedByAddress = settings.IsNamedByAddress;
        _random = random;
        var identity = new NodeIdentity(settings.Name, incarnation);
        var self = new MemberRecord(identity, 0, MemberState.Alive, settings.Address, settings.Zone, settings.ReplicaCount)
        {
            IsClient = settings.IsClient,
            Rules = settings.Rules,
        };
        _memberTable = new MemberTable(self, _timing, _actions, random, now.Elapsed);
        _messageBuilder = new GossipMessageBuilder(_memberTable, _timing);
        _prober = new Prober(_memberTable, _messageBuilder, _timing, _health, _actions, random);
        _nameConflicts = new NameConflictDetector(_memberTable, _timing, _actions, settings.IsNamedByAddress);
        _merger = new RecordMerger(
            _memberTable,
            new MergeRules(_memberTable, _health, _actions),
            _messageBuilder,
            _nameConflicts,
            _actions
        );
        _seedSelector = new SeedSelector(_memberTable, random);
        _nextProbe = now.Elapsed + random.NextInt64(_timing.ProbeInterval);
        _nextGossip = now.Elapsed + random.NextInt64(_timing.GossipInterval);
        _nextExchange = now.Elapsed + Jittered(_timing.ExchangeInterval);
        _nextRedial = now.Elapsed + Jittered(_timing.RedialInterval);
    }

    public MemberRecord Self => _memberTable.Self.Record;

    public bool HasOthers => _memberTable.LiveOthers.Any();

    public bool WasReached => _memberTable.Reachability.WasSelfReached;

    /// <summary>
    /// This node has found other members, and no check of its name or incarnation is running. The others may be as new as this node.
    /// </summary>
    public bool HasMet => HasOthers && _memberTable.Namesake is null && !_merger.IsAskingAgain;

    /// <summary>This node has also found a live member that the slot map includes.</summary>
    public bool HasJoined => HasMet && _memberTable.Entries.Any(static entry => entry is { IsSettled: true, IsLive: true });

    /// <summary>This node is a client and knows no live server. It can do nothing, so it dials its seeds in each probe interval.</summary>
    private bool LacksServers => Self.IsClient && !_memberTable.Servers.Any(static entry => entry.IsLive);

    /// <summary>0 means healthy; see <see cref="LocalHealthMultiplier"/>.</summary>
    public int HealthScore => _health.Score;

    /// <summary>False after this node has left the cluster or lost its name to another process.</summary>
    public bool IsTakingPart => !_nameConflicts.IsNameLost && Self.State != MemberState.Left;

    /// <summary>
    /// False if this node has met no member yet and the request may be meant for a previous node at the same address. A reply would make
    /// this node a member before it knows whether its name is free.
    /// </summary>
    public bool MayAnswer(PeerRequest request) =>
        _isNamedByAddress
        || _memberTable.HasMet
        || request is ExchangeRequest or EchoRequest
        || (request is ProbeRequest probe && probe.Target.Name == Self.Identity.Name);

    /// <summary>When <see cref="Tick"/> must be called next, in elapsed milliseconds.</summary>
    public long NextDue(SwimTime now)
    {
        _wakeAt = IsTakingPart ? Math.Max(now.Elapsed, EarliestDue(now.Elapsed)) : long.MaxValue;
        return _wakeAt;
    }

    public SwimActions TakeActions() => _actions.Take();

    public MembershipView BuildView(SwimTime now)
    {
        var settled = _memberTable.Settling.SettledNames(now.Elapsed);
        var members = _memberTable
            .Entries.Select(entry => new Member(
                entry.Record,
                settled.Contains(entry.Name),
                entry.IsHeldBack,
                entry.QuarantinedUntil > now.Elapsed
            ))
            .OrderBy(member => member.Name)
            .ToImmutableArray();
        return new MembershipView(members.First(member => member.Name == Self.Identity.Name), members);
    }

    /// <summary>
    /// Detects that this process was paused or starved of processor time, and so missed replies and refutations. Its running probes are
    /// abandoned, its suspicions are extended by the pause, and its local health gets worse. Must be called before each other input.
    /// </summary>
    public void NoticePause(long now)
    {
        var slept = _wakeAt == long.MaxValue ? 0 : now - _wakeAt;
        if (slept <= _timing.ProbeTimeout / 2)
        {
            return;
        }

        _wakeAt = now;
        _health.Worsen(1 + (int)Math.Min(SwimTiming.HealthMaximum, slept / _timing.ProbeInterval));
        _prober.AbandonAll();
        foreach (var entry in _memberTable.Entries)
        {
            entry.Suspicion?.Postpone(slept);
        }
    }

    public void Tick(SwimTime now)
    {
        if (!IsTakingPart)
        {
            return;
        }

        _prober.Tick(now.Elapsed);
        EndSuspicions(now.Elapsed);
        if (_memberTable.Self.IsHeldBack)
        {
            // An exchange or a new incarnation may have begun to settle this node again.
            _memberTable.Reachability.HoldSelfBack(now.Elapsed);
        }

        _actions.IsViewStale |= _memberTable.Settling.Settle(now.Elapsed);
        if (_nextProbe <= now.Elapsed)
        {
            _nextProbe = now.Elapsed + (_timing.ProbeInterval * _health.Multiplier);
            _prober.StartNext(now.Elapsed);
        }

        if (_nextGossip <= now.Elapsed)
        {
            _nextGossip = now.Elapsed + _timing.GossipInterval;
            _prober.ProbeUnclearMembers(now.Elapsed);
            Gossip(now.Elapsed);
        }

        if (_nextExchange <= now.Elapsed)
        {
            _nextExchange = now.Elapsed + Jittered(_timing.ExchangeInterval);
            _memberTable.Reap(now.Elapsed);
            if (_memberTable.LiveOthers.ToArray() is { Length: > 0 } others)
            {
                _actions.Sends.Add(ExchangeWith(others[_random.Next(others.Length)].Record.Address, now));
            }
        }

        if (_nextLook <= now.Elapsed)
        {
            _nextLook = now.Elapsed + _timing.ProbeInterval;
            _actions.Sends.AddRange(_seedSelector.ChooseDead(now.Elapsed).Select(address => ExchangeWith(address, now)));
            _actions.IsRedialDue |= LacksServers;
        }

        if (_nextRedial <= now.Elapsed)
        {
            _nextRedial = now.Elapsed + Jittered(_timing.RedialInterval);
            _actions.IsRedialDue = true;
            if (HasOthers && !_memberTable.Reachability.WasSelfReached)
            {
                _nameConflicts.CheckOwnAddress(now);
            }
        }
    }

    public PeerReply Probed(NodeIdentity from, ProbeRequest request, SwimTime now)
    {
        _nameConflicts.Addressed(request.Target, now);
        if (request.Target.Name == Self.Identity.Name)
        {
            _memberTable.Reachability.SelfReached(now.Elapsed);
        }

        return Answer(from, request.Updates, now);
    }

    public PeerReply Gossiped(NodeIdentity from, GossipRequest request, SwimTime now)
    {
        _memberTable.Reachability.SelfReached(now.Elapsed);
        return Answer(from, request.Updates, now);
    }

    /// <summary>
    /// Handles a full exchange. An empty request comes from a joining node, which only asks for the member list (<see cref="CheckName"/>).
    /// </summary>
    public PeerReply Exchanged(NodeIdentity from, ExchangeRequest request, SwimTime now)
    {
        if (_nameConflicts.FindNamesake(request.Members) is { } namesake)
        {
            // A normal reply would make this node a member. Start an exchange with the sender instead, which checks the name first.
            _actions.Sends.Add(ExchangeWith(request.Members[0].Address, now));
            return new PeerFault(
                FaultKind.Failed,
                $"This node has to check first whether {namesake.Address} still has its name {namesake.Identity.Name}."
            );
        }

        var fault = request.Members.Count == 0 ? null : _merger.MergeExchange(request.Members, from, now);
        return fault ?? (PeerReply)new ExchangeReply(_messageBuilder.ComposeAll(now.Elapsed));
    }

    /// <summary>The probe that this node sends as a helper on behalf of <paramref name="from"/>.</summary>
    public SwimRequest AskedToProbe(NodeIdentity from, IndirectProbeRequest request, SwimTime now)
    {
        _merger.Merge(request.Updates, from, now);
        var records = _messageBuilder.Compose(request.Target, now.Elapsed);
        return new SwimRequest(SendKind.Probe, request.Address, new ProbeRequest(request.Target, records), _timing.HelperTimeout);
    }

    /// <summary>The reply of a helper to <paramref name="from"/>, once the target has responded or the helper's probe has failed.</summary>
    public IndirectProbeReply AnswerFor(NodeIdentity from, NodeIdentity target, PeerReply reply, SwimTime now)
    {
        _merger.MergeReply(reply, now);
        var records = _messageBuilder.Compose(from, now.Elapsed);
        return new IndirectProbeReply(Prober.IsAnswerOf(target, reply), Prober.IsRefusal(target, reply), records);
    }

    /// <summary>Handles the reply to one of <see cref="SwimActions.Sends"/>.</summary>
    public void Replied(SwimRequest send, PeerReply reply, SwimTime now)
    {
        if (reply is PeerFault && send.Told is { } told)
        {
            _messageBuilder.GiveBack(told);
        }

        if (!IsTakingPart)
        {
            return;
        }

        _merger.MergeReply(reply, now, send);
        switch (send.Kind)
        {
            case SendKind.Probe or SendKind.IndirectProbe when send.Probe is not null:
                _prober.Replied(send, reply, now.Elapsed);
                break;
            case SendKind.Exchange:
                _seedSelector.Answered(send.To, reply);
                break;
            case SendKind.NameCheck:
                _nameConflicts.Replied(reply, now);
                break;
        }
    }

    /// <summary>A connection to this address was lost or could not be opened: probes the member at once.</summary>
    public void Broke(PeerAddress address, SwimTime now)
    {
        if (IsTakingPart && _memberTable.LiveOthers.FirstOrDefault(entry => entry.Record.Address == address) is { } entry)
        {
            _prober.Start(entry, now.Elapsed);
        }
    }

    /// <summary>The member replied on a data connection at <paramref name="at"/>, in elapsed milliseconds.</summary>
    public void Heard(NodeName name, long at)
    {
        if (_memberTable.Find(name) is { } entry)
        {
            entry.HeardAt = Math.Max(entry.HeardAt, at);
        }
    }

    /// <summary>
    /// Builds the probe that a joining node sends to a live member with the same name; null if the name is free. The probe carries no
    /// record of this node, so that the cluster does not mistake this node for a restart of that member.
    /// </summary>
    /// <param name="members">The reply to an empty exchange.</param>
    public SwimRequest? CheckName(PeerReply members) =>
        members is ExchangeReply reply && _nameConflicts.FindNamesake(reply.Members) is { } namesake
            ? new SwimRequest(SendKind.NameCheck, namesake.Address, new ProbeRequest(namesake.Identity, []), 2 * _timing.ProbeTimeout)
            : null;

    /// <summary>Full exchanges (push/pull) with the seeds that <see cref="SeedSelector"/> chooses.</summary>
    public IReadOnlyList<SwimRequest> Dial(IEnumerable<PeerAddress> seeds, SwimTime now) =>
        [.. _seedSelector.Choose(seeds).Select(address => ExchangeWith(address, now))];

    public SwimRequest ExchangeWith(PeerAddress address, SwimTime now) => _messageBuilder.ExchangeWith(address, now.Elapsed);

    /// <summary>The search for the cluster is over. A node that found no other member owns all slots.</summary>
    public void EndJoin(SwimTime now)
    {
        var self = _memberTable.Self;
        if (!HasOthers && !self.IsSettled)
        {
            MembershipDebouncer.Count(self);
            _actions.IsViewStale = true;
        }
        else if (self.UnsettledSince is null && !self.IsHeldBack)
        {
            // Others found this node before it had made an exchange of its own.
            _memberTable.Settling.Note(self, now.Elapsed);
        }
    }

    /// <summary>
    /// Changes the advertised address, and the name if the node is named after its address. Returns false if the address is the same, or if
    /// this node has met another member, which knows the old address.
    /// </summary>
    public bool TryMove(PeerAddress address)
    {
        if (_memberTable.HasMet || address == Self.Address)
        {
            return false;
        }

        _memberTable.Rename(_isNamedByAddress ? NodeName.Parse(address.ToString()) : Self.Identity.Name, address);
        return true;
    }

    /// <summary>
    /// Takes a new incarnation after this node has cleared its data. If the current incarnation is so far in the future that other nodes
    /// reject it, the new incarnation is the current time.
    /// </summary>
    public void ResetAndRejoin(SwimTime now)
    {
        if (IsTakingPart && MemberRecordValidator.Validate(Self, now) == RecordRejection.IncarnationTooFarAhead)
        {
            _memberTable.StartOver(now);
        }
        else if (IsTakingPart)
        {
            _memberTable.RefuteWithHigherIncarnation(
                _memberTable.Self.Record.Identity.Incarnation,
                now.Elapsed,
                "it cleared its data and rejoins"
            );
        }
    }

    /// <summary>Announces to every member that this node is leaving, or has left.</summary>
    public IReadOnlyList<SwimRequest> Leave(MemberState state, SwimTime now)
    {
        if (!IsTakingPart)
        {
            return [];
        }

        _memberTable.Mark(_memberTable.Self, state, "it leaves the cluster", now.Elapsed);
        return TellAll(now);
    }

    /// <summary>
    /// Announces to every member that this node has left, but keeps its own record. So this node goes on following the members, and its
    /// slot map stays valid for the last calls of its process.
    /// </summary>
    public IReadOnlyList<SwimRequest> TellExit(SwimTime now)
    {
        var left = new GossipRequest([_memberTable.Tell(_memberTable.Self, now.Elapsed) with { State = MemberState.Left }]);
        var receivers = IsTakingPart ? _memberTable.LiveOthers : [];
        return [.. receivers.Select(entry => new SwimRequest(SendKind.Gossip, entry.Record.Address, left, _timing.ProbeInterval))];
    }

    /// <summary>Sends this node's record to every member directly.</summary>
    public IReadOnlyList<SwimRequest> TellAll(SwimTime now) =>
        [.. _memberTable.LiveOthers.Select(entry => _messageBuilder.GossipTo(entry, now.Elapsed))];

    private PeerReply Answer(NodeIdentity from, IReadOnlyList<MemberRecord> updates, SwimTime now) =>
        _merger.Merge(updates, from, now) ?? (PeerReply)new ProbeReply(_messageBuilder.Compose(from, now.Elapsed));

    private void EndSuspicions(long now)
    {
        foreach (
            var entry in _memberTable
                .Entries.Where(entry => entry.Suspicion is not null && _memberTable.SuspicionDeadline(entry, now) <= now)
                .ToArray()
        )
        {
            _memberTable.Mark(entry, MemberState.Dead, "it did not respond until the suspicion expired", now);
        }
    }

    private void Gossip(long now)
    {
        var others = _messageBuilder.HasNews ? _memberTable.LiveOthers.ToArray() : [];
        _random.Shuffle(others);

        // Each message counts towards the retransmit limit, so the updates may run out within the loop.
        foreach (var entry in others.Take(SwimTiming.FanOut).TakeWhile(_ => _messageBuilder.HasNews))
        {
            _actions.Sends.Add(_messageBuilder.GossipTo(entry, now));
        }
    }

    private long EarliestDue(long now)
    {
        var due = Math.Min(Math.Min(_nextProbe, _nextExchange), Math.Min(_nextRedial, _prober.NextDue));
        due = LacksServers ? Math.Min(due, _nextLook) : due;
        if ((_messageBuilder.HasNews && HasOthers) || _memberTable.MembersToProbe.Count > 0)
        {
            due = Math.Min(due, _nextGossip);
        }

        foreach (var entry in _memberTable.Entries)
        {
            due = entry.IsRecentlyDead(now) ? Math.Min(due, _nextLook) : due;
            due = Math.Min(due, _memberTable.Settling.NextDue(entry, now));
            if (entry.Suspicion is not null)
            {
                due = Math.Min(due, _memberTable.SuspicionDeadline(entry, now));
            }
        }

        return due;
    }

    /// <summary>The interval ± 50 %, so that nodes that started together do not send at the same time.</summary>
    private long Jittered(long interval) => (interval / 2) + _random.NextInt64(interval);
}
