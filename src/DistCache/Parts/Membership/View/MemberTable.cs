using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// The members that this node knows, including itself, and the rules for merging records: the higher incarnation wins, then the higher
/// refutation, then the later state. Each update is gossiped.
/// </summary>
internal sealed class MemberTable
{
    private readonly SwimTiming _timing;
    private readonly LocalHealthMultiplier _health;
    private readonly SwimActions _actions;
    private readonly Random _random;
    private readonly Dictionary<NodeName, MemberEntry> _entries = [];

    /// <summary>The number of other members in the state Alive. Cached, because it is read far more often than it changes.</summary>
    private int _aliveOthers;

    public MemberTable(MemberRecord self, SwimTiming timing, LocalHealthMultiplier health, SwimActions actions, Random random, long now)
    {
        _timing = timing;
        Settling = new MembershipDebouncer(Servers, timing);
        _health = health;
        _actions = actions;
        _random = random;
        Reachability = new Reachability(this, timing, actions);
        Self = new MemberEntry(self, now);
        _entries.Add(self.Identity.Name, Self);
    }

    public MemberEntry Self { get; }

    public MembershipDebouncer Settling { get; }

    public Reachability Reachability { get; }

    public IReadOnlyCollection<MemberEntry> Entries => _entries.Values;

    public IEnumerable<MemberEntry> Servers => _entries.Values.Where(static entry => !entry.IsClient);

    public IEnumerable<MemberEntry> LiveOthers => _entries.Values.Where(entry => entry.IsLive && entry != Self);

    public int LiveCount { get; private set; } = 1;

    /// <summary>This node has known another member at some time since its start.</summary>
    public bool HasMet { get; private set; }

    /// <summary>Members whose state is unclear, for example because another node declared them dead. They are probed soon.</summary>
    public HashSet<NodeName> MembersToProbe { get; } = [];

    /// <summary>
    /// A record with this node's name and a higher incarnation. <see cref="NameConflictDetector"/> checks whether its process is alive.
    /// </summary>
    public MemberRecord? Namesake { get; private set; }

    public MemberEntry? Find(NodeName name) => _entries.GetValueOrDefault(name);

    /// <summary>The record as this node sends it to others.</summary>
    public MemberRecord Tell(MemberEntry entry, long now) => Settling.Tell(WithAccuser(entry), entry, now);

    /// <summary>Merges a record that <paramref name="source"/> sent.</summary>
    public void Apply(MemberRecord record, NodeName source, SwimTime now)
    {
        if (MemberRecordValidator.Validate(record, now) is { } rejection)
        {
            _actions.Rejections.Add(rejection);
            return;
        }

        if (record.Identity.Name == Self.Name)
        {
            ApplyToSelf(record, now);
            return;
        }

        var entry = Find(record.Identity.Name);
        if (entry is null)
        {
            AddMember(record, source, now);
            return;
        }

        record = MergeRoleAndRules(entry, record, now.Elapsed);
        if (Settling.MergeQuarantine(entry, record.UnsettledMilliseconds, now.Elapsed))
        {
            Spread(entry);
        }

        switch (CompareIncarnations(record, entry.Record))
        {
            case > 0 when Reachability.HoldsBack(entry, record, now.Elapsed):
                Reachability.Verify(entry, now.Elapsed);
                break;
            case > 0 when record.Identity.Incarnation > entry.Record.Identity.Incarnation:
                Restart(entry, record, source, now.Elapsed);
                break;
            case > 0:
                Refute(entry, record, source, now.Elapsed);
                break;
            case 0:
                Advance(entry, record, source, now.Elapsed);
                break;
        }
    }

    /// <summary>The member did not respond to <paramref name="accuser"/>, which may be this node.</summary>
    public void Suspect(MemberEntry entry, NodeName accuser, long now)
    {
        if (entry.Suspicion is { } running)
        {
            if (running.Confirm(accuser) && entry.State == MemberState.Suspect)
            {
                entry.Broadcast = new Broadcast(entry, entry.Record with { Accuser = accuser });
            }

            return;
        }

        entry.Suspicion = new Suspicion(accuser, now);
        if (entry.State == MemberState.Alive)
        {
            Mark(entry, MemberState.Suspect, $"it did not respond to {accuser}", now);
        }

        // About three members probe the suspect at once, whatever the size of the cluster, so that the suspicion is confirmed or refuted
        // sooner.
        if (accuser != Self.Name && _random.Next(LiveCount) < SwimTiming.IndirectProbes)
        {
            MembersToProbe.Add(entry.Name);
        }
    }

    public void Mark(MemberEntry entry, MemberState state, string why, long now) =>
        Become(entry, entry.Record with { State = state }, why, now);

    /// <summary>
    /// Takes an incarnation above <paramref name="incarnation"/>, because that incarnation was an earlier run of this node or lost a name
    /// conflict, or because this node has cleared its data.
    /// </summary>
    public void RefuteWithHigherIncarnation(long incarnation, long now, string? why = null)
    {
        Namesake = null;
        var identity = new NodeIdentity(Self.Name, Math.Max(Self.Record.Identity.Incarnation, incarnation) + 1);
        Become(
            Self,
            Self.Record with
            {
                Identity = identity,
                Refutation = 0,
            },
            why ?? $"other members know incarnation {incarnation} of it",
            now
        );
    }

    /// <summary>
    /// Takes the current time as the incarnation, because the wall clock was ahead at the start and has been corrected. Forgets all other
    /// members: their known incarnations may be in the future too, and would keep them dead for as long as their records are retained.
    /// </summary>
    public void StartOver(SwimTime now)
    {
        ForgetOthers();
        Become(
            Self,
            Self.Record with
            {
                Identity = new NodeIdentity(Self.Name, now.Clock),
                Refutation = 0,
            },
            "its clock was set right",
            now.Elapsed
        );
    }

    /// <summary>Changes this node's name and advertised address.</summary>
    public void Rename(NodeName name, PeerAddress address)
    {
        _entries.Remove(Self.Name);
        Self.Record = Self.Record with { Address = address, Identity = Self.Record.Identity with { Name = name } };
        _entries.Add(name, Self);
        Spread(Self);
    }

    /// <summary>
    /// Called when another node responds at this node's advertised address, and both nodes are named after that address. This node takes
    /// another name and owns no slots.
    /// </summary>
    public void YieldName(NodeName name, long now)
    {
        Namesake = null;
        Rename(name, Self.Record.Address);
        _actions.Changes.Add(
            new MemberChange(
                Self.Record.Identity,
                Self.State,
                Self.State,
                "another node responds at the address that it advertises and has the name of that address"
            )
        );
        Reachability.HoldSelfBack(now);
        Reachability.Report(Self, sharer: null);
    }

    /// <summary>Another member that advertises the same address and may be alive there.</summary>
    public MemberEntry? SharerOf(MemberEntry entry) =>
        _entries.Values.FirstOrDefault(other =>
            other != entry && other.Record.Address == entry.Record.Address && (other.IsLive || other.Misses > 0)
        );

    /// <summary>Forgets all other members. This node works alone from now on.</summary>
    public void Abandon()
    {
        ForgetOthers();
        MembershipDebouncer.Count(Self);
        Recount();
    }

    public void Reap(long now)
    {
        foreach (var entry in _entries.Values.Where(entry => IsReapable(entry, now)).ToArray())
        {
            Forget(entry);
        }
    }

    public long SuspicionDeadline(MemberEntry entry, long now)
    {
        var witnesses = _aliveOthers - (entry.State == MemberState.Alive ? 1 : 0);
        var minimum = _timing.SuspicionMinimum(LiveCount);
        var maximum = _timing.SuspicionMaximum(LiveCount);
        return entry.PatientUntil > now
            ? entry.Suspicion!.Deadline(Math.Max(maximum, SwimTiming.Patience), Math.Max(maximum, SwimTiming.Patience), witnesses)
            : entry.Suspicion!.Deadline(minimum, maximum, witnesses);
    }

    public static int CompareIncarnations(MemberRecord left, MemberRecord right)
    {
        var byIncarnation = left.Identity.Incarnation.CompareTo(right.Identity.Incarnation);
        return byIncarnation != 0 ? byIncarnation : left.Refutation.CompareTo(right.Refutation);
    }

    private static MemberRecord Clean(MemberRecord record) =>
        record with
        {
            Accuser = default,
            UnsettledMilliseconds = 0,
            WaitedMilliseconds = 0,
        };

    /// <summary>
    /// An incarnation keeps its role and rules, but a record loses them on its way through an earlier release. Completes the entry from
    /// the record, or returns the record completed from the entry.
    /// </summary>
    private MemberRecord MergeRoleAndRules(MemberEntry entry, MemberRecord record, long now)
    {
        if (record.Identity != entry.Record.Identity || record.HasRoleOrRules == entry.Record.HasRoleOrRules)
        {
            return record;
        }

        if (!record.HasRoleOrRules)
        {
            return record with { IsClient = entry.IsClient, Rules = entry.Record.Rules };
        }

        entry.Record = entry.Record with { IsClient = record.IsClient, Rules = record.Rules };
        if (entry.IsClient)
        {
            Settling.Note(entry, now);
        }

        Spread(entry);
        return record;
    }

    private void AddMember(MemberRecord record, NodeName source, SwimTime now)
    {
        // Ignore that an unknown member without slots has died or left. Nodes remove such records at different times, and would hand them
        // back to each other indefinitely.
        if (record.State is MemberState.Dead or MemberState.Left && !record.IsDeadInPlace)
        {
            return;
        }

        if (!HasRoom())
        {
            _actions.Rejections.Add(RecordRejection.TableFull);
            return;
        }

        var alive = Clean(record) with { State = record.State == MemberState.Suspect ? MemberState.Alive : record.State };
        var entry = new MemberEntry(alive, now.Elapsed);
        HasMet = true;
        _entries.Add(entry.Name, entry);
        _actions.Changes.Add(new MemberChange(alive.Identity, null, alive.State, $"{source} reported it"));
        Settling.Note(entry, now.Elapsed);
        Settling.MergeQuarantine(entry, record.UnsettledMilliseconds, now.Elapsed);
        Spread(entry);
        Advance(entry, record, source, now.Elapsed);
    }

    private void Restart(MemberEntry entry, MemberRecord record, NodeName source, long now)
    {
        entry.PatientUntil = long.MinValue;
        entry.HeardAt = long.MinValue;
        entry.RefusedAt = long.MinValue;
        var state = record.State == MemberState.Suspect ? MemberState.Alive : record.State;
        Become(entry, record with { State = state }, "it has a new incarnation", now);
        Advance(entry, record, source, now);
    }

    private void Refute(MemberEntry entry, MemberRecord record, NodeName source, long now)
    {
        if (record.State == MemberState.Dead && entry.State == MemberState.Dead)
        {
            entry.Record = Clean(record);
            return;
        }

        if (entry.State == MemberState.Dead)
        {
            entry.PatientUntil = now + SwimTiming.RemovalMemory;
        }

        var state = record.State is MemberState.Leaving or MemberState.Left ? record.State : MemberState.Alive;
        Become(entry, record with { State = state }, "it says that it is alive", now);
        Advance(entry, record, source, now);
    }

    /// <summary>Merges a record with the same incarnation and refutation: the later state wins.</summary>
    private void Advance(MemberEntry entry, MemberRecord record, NodeName source, long now)
    {
        switch (record.State)
        {
            case MemberState.Alive when entry.State == MemberState.Alive && IsOtherAddress(record, entry.Record):
                Become(entry, record, "it advertises two addresses and the higher one counts", now);
                break;
            case MemberState.Alive when entry.State == MemberState.Dead:
                // Another node still considers the member alive. The probe tells the member that it was declared dead, so that it can
                // refute.
                Reachability.Verify(entry, now);
                break;
            case MemberState.Suspect when entry.State is MemberState.Alive or MemberState.Suspect:
                Suspect(entry, record.Accuser == default ? source : record.Accuser, now);
                break;
            case MemberState.Leaving when entry.State is MemberState.Alive or MemberState.Suspect:
                Become(entry, record, "it leaves the cluster", now);
                break;
            case MemberState.Dead when entry.IsLive && entry.Suspicion is not null:
                Mark(entry, MemberState.Dead, $"{source} declared it dead, and it did not respond to others either", now);
                break;
            case MemberState.Dead when entry.IsLive:
                // This node has no sign of a failure yet, so it probes the member before it accepts the report.
                entry.IsClaimedDead = true;
                MembersToProbe.Add(entry.Name);
                break;
            case MemberState.Left when entry.State != MemberState.Left:
                Become(entry, record, "it left the cluster", now);
                break;
        }
    }

    private void ApplyToSelf(MemberRecord record, SwimTime now)
    {
        if (Settling.MergeQuarantine(Self, record.UnsettledMilliseconds, now.Elapsed))
        {
            Spread(Self);
        }

        var comparison = record.Identity.Incarnation.CompareTo(Self.Record.Identity.Incarnation);
        if (comparison < 0 || (comparison == 0 && IsOwnRecord(record)))
        {
            if (
                comparison == 0
                && record.Refutation == Self.Record.Refutation
                && record.State > Self.State
                && record.State != MemberState.Left
            )
            {
                RefuteSelf(record, now.Elapsed);
            }

            return;
        }

        // A dead node with this name was an earlier run of this node. Otherwise it may be another live process, even at the same address:
        // check that before deciding.
        if (record.State is MemberState.Dead or MemberState.Left)
        {
            RefuteWithHigherIncarnation(record.Identity.Incarnation, now.Elapsed);
        }
        else if (Namesake is null || record.Identity.Incarnation > Namesake.Identity.Incarnation)
        {
            Namesake = Clean(record);
        }
    }

    private bool IsOwnRecord(MemberRecord record) => record.Address == Self.Record.Address && record.Refutation <= Self.Record.Refutation;

    private void RefuteSelf(MemberRecord accusation, long now)
    {
        if (!Reachability.MayRefute(now))
        {
            return;
        }

        if (accusation.State == MemberState.Suspect)
        {
            _health.Worsen(1);
        }

        Self.Record = Self.Record with { Refutation = accusation.Refutation + 1 };
        Spread(Self);
    }

    private void Become(MemberEntry entry, MemberRecord record, string why, long now)
    {
        var (from, isRestart) = (entry.State, record.Identity != entry.Record.Identity);
        if (record.Address != entry.Record.Address)
        {
            entry.HasAnswered = false;
            entry.Misses = 0;
            entry.HeldBackAt = long.MinValue;
            entry.IsReported = false;
        }

        entry.Record = Clean(record);
        entry.IsClaimedDead = false;
        MembersToProbe.Remove(entry.Name);
        if (from != entry.State)
        {
            entry.Since = now;
        }

        _actions.Changes.Add(new MemberChange(entry.Record.Identity, from, entry.State, why, isRestart));
        if (entry.State != MemberState.Suspect)
        {
            entry.Suspicion = null;
            Settling.Note(entry, now);
        }

        Spread(entry);
    }

    private void Spread(MemberEntry entry)
    {
        Recount();
        entry.Broadcast = new Broadcast(entry, WithAccuser(entry));
    }

    private bool HasRoom()
    {
        if (_entries.Count < SwimTiming.MaximumMembers)
        {
            return true;
        }

        // Former clients go first: a dead server may be the way to the other side of a partition.
        var oldest = _entries.Values.Where(entry => !entry.IsLive && !entry.IsSettled).MinBy(entry => (!entry.IsClient, entry.Since));
        if (oldest is null)
        {
            return false;
        }

        Forget(oldest);
        return true;
    }

    /// <summary>A member that the slot map still includes must not be removed, even if it is dead.</summary>
    private bool IsReapable(MemberEntry entry, long now) =>
        !entry.IsSettled
        && entry.State switch
        {
            MemberState.Dead => Math.Max(entry.Since, entry.HeldBackAt)
                <= now - (entry.IsClient ? SwimTiming.LeftRetention : SwimTiming.DeadRetention),
            MemberState.Left => entry.Since <= now - SwimTiming.LeftRetention,
            _ => false,
        };

    private void ForgetOthers()
    {
        Namesake = null;
        foreach (var name in _entries.Keys.Where(name => name != Self.Name).ToArray())
        {
            _entries.Remove(name);
        }

        MembersToProbe.Clear();
    }

    private void Forget(MemberEntry entry)
    {
        _entries.Remove(entry.Name);
        MembersToProbe.Remove(entry.Name);
        Recount();
    }

    private void Recount()
    {
        _actions.IsViewStale = true;
        LiveCount = _entries.Values.Count(entry => entry.IsLive);
        _aliveOthers = LiveOthers.Count(entry => entry.State == MemberState.Alive);
    }

    private static bool IsOtherAddress(MemberRecord record, MemberRecord known) =>
        record.Address != known.Address && string.CompareOrdinal(record.Address.ToString(), known.Address.ToString()) > 0;

    private static MemberRecord WithAccuser(MemberEntry entry) =>
        entry.State == MemberState.Suspect ? entry.Record with { Accuser = entry.Suspicion!.Accuser } : entry.Record;
}
