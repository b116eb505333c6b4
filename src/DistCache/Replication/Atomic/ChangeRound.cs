using System.Buffers;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// One batch of atomic operations (changes) on a key, at the node that leads the key.
/// <list type="number">
/// <item>The slot's primary reads the present entry from its own memory. Any other leader asks all live members, and takes the highest
/// version.</item>
/// <item>The leader computes the new entry, with a version above the one that it read. It refuses a change whose deadline is below that
/// version.</item>
/// <item>A leader that is not the primary first sends the new entry to the first preceding owner that answered, because callers that reach
/// that owner send their changes there.</item>
/// <item>The leader stores the new entry, unless a write came in between.</item>
/// <item>The leader sends the new entry to the other owners, with the version from which the entry was computed.</item>
/// <item>If a member has another node's later version, the leader takes that version and recomputes the changes on top of it, under a new
/// version.</item>
/// </list>
/// </summary>
internal sealed class ChangeRound(
    IReadOnlyList<PendingChange> batch,
    RoutingManager routingManager,
    EntryStore store,
    ReplicaWriteHandler replicaWrites,
    PeerClient peerClient,
    PauseDetector pauseDetector,
    OwnerLease lease,
    OutdatedCopies outdated,
    NearCopyDirectory nearDirectory,
    RunningWrites runningWrites,
    HybridClock clock,
    TimeProvider time,
    ReplicationOptions options
)
{
    /// <summary>
    /// A safety bound. The loop normally ends by time, since each attempt after a refusal waits for at least one answer of another node.
    /// </summary>
    private const int MaximumAttempts = 100;

    private readonly ReadOnlyMemory<byte> _key = batch[0].Request.Key.ToArray();
    private readonly Slot _slot = Slot.Of(batch[0].Request.Key.Span);
    private readonly long _startedAt = time.GetTimestamp();

    /// <summary>The versions of abandoned attempts. They must be replaced, and no entry may be computed from them.</summary>
    private readonly List<EntryVersion> _undone = [];

    /// <summary>The entry with the highest known version, apart from the attempts of this round.</summary>
    private ChangeState _held = new(default, Exists: false, Expiration.None, default);

    /// <summary>The members that have a version which this node lacks.</summary>
    private IReadOnlyList<Member> _ahead = [];

    /// <summary>
    /// The first owner before this node in ring order that answered. That owner must store the new entry before any other node does,
    /// because callers that reach it send their changes there.
    /// </summary>
    private Member? _first;

    /// <summary>This node is the slot's primary, but lacks a write: a caller knows of a higher version.</summary>
    private bool _isBehind;

    /// <summary>This node has no <see cref="OwnerLease"/>, so the other owners may have writes that it lacks.</summary>
    private bool _lacksLease;

    /// <summary>
    /// <c>Timeouts.ChangeAttempts</c> has passed, or the outcome of an attempt is unknown. The next attempt only replaces what earlier
    /// attempts have stored, and does not apply the changes again.
    /// </summary>
    private bool _isGivenUp;

    /// <summary>Why the key may have an entry that this node could not read; null if <see cref="_held"/> is the present one.</summary>
    private SlotDoubt? _doubt;

    /// <summary>The key may have an entry in saved files that are not loaded yet.</summary>
    private bool _mayBeInFiles;

    /// <summary>
    /// A version above all attempts and within the deadline. The attempts can be undone under this version, however late that happens.
    /// </summary>
    private EntryVersion _spare;

    public async Task RunAsync()
    {
        for (var attempt = 0; attempt < MaximumAttempts; attempt++)
        {
            pauseDetector.CheckForPause();

            // Before the routing is read: when this doubt ends, the import of the loaded entries is already in the routing.
            _mayBeInFiles = routingManager.Files.MayHaveKeysOf(_slot);
            var routing = routingManager.Current;
            var role = routing.RoleOf(_slot);
            if (role == SlotRole.NonOwner || runningWrites.IsClosed)
            {
                End(ChangeOutcome.NotMine, routing);
                return;
            }

            if (await HasTooFewMembersAsync(routing).ConfigureAwait(false))
            {
                End(ChangeOutcome.TooFewMembers, routing);
                return;
            }

            if (!await TryReadAsync(routing, role).ConfigureAwait(false) || !clock.TryMerge(_held.Version.Clock))
            {
                End(ChangeOutcome.Refused, routing);
                return;
            }

            _isGivenUp |= time.GetElapsedTime(_startedAt) > options.Timeouts.ChangeAttempts;
            var next = Compute(routing);
            var spare = NewVersion(routing);
            if (!IsAnyInTime(spare))
            {
                await EndLateAsync(routing).ConfigureAwait(false);
                return;
            }

            _spare = spare;
            if (next.Version == _held.Version)
            {
                if (
                    !_isBehind
                    && batch.Any(change =>
                        change.Request is CompareAndSetRequest { Condition: ChangeCondition.Version } set && set.Expected > _held.Version
                    )
                )
                {
                    _isBehind = true;
                    continue;
                }

                if (role == SlotRole.Primary && !_lacksLease && !await WasLeasedAsync(routing).ConfigureAwait(false))
                {
                    _lacksLease = true;
                    continue;
                }

                return;
            }

            if (await TryStoreAsync(routing, next).ConfigureAwait(false))
            {
                return;
            }
        }

        End(ChangeOutcome.Unknown, routingManager.Current);
    }

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>
    /// Whether this primary had all writes when it read its entry. Only a result that stores nothing needs this proof, because the replicas
    /// check each stored change. Waiting for the lease before the read would let the caller's next write overtake the change.
    /// </summary>
    private async ValueTask<bool> WasLeasedAsync(RoutingSnapshot routing)
    {
        // Only plain writes pass a primary over, and the bucket of a rate limit has none.
        if (batch[0].Request is PermitRequest)
        {
            return true;
        }

        // A suspension outlasts the delivery of the missed writes, so a lease also vouches for the moments before it.
        return await lease.ConfirmAsync(routing).ConfigureAwait(false)
            && (!LeaseArbiter.ExistsIn(routing) || time.GetElapsedTime(_startedAt) < options.Timeouts.Suspension / 2);
    }

    /// <summary>
    /// Members outside of the slot map do not count: the side of a partition that has more of the slot map's nodes goes on.
    /// </summary>
    private async ValueTask<bool> HasTooFewMembersAsync(RoutingSnapshot routing) =>
        options.MinimumMembers > 1
        && await replicaWrites.Answering.CountAsync(routing, routing.Owners).ConfigureAwait(false) < options.MinimumMembers;

    /// <summary>
    /// The entry in this node's memory. A value that is too long for a number is left out, since only its version matters.
    /// </summary>
    private ChangeState ReadLocal()
    {
        Span<byte> text = stackalloc byte[ChangeState.LongestNumber];
        var outcome = store.Read(_key.Span, text, renew: true, out var info, out var length);
        return outcome switch
        {
            LookupOutcome.Hit => new ChangeState(info.Version, Exists: true, info.Expiration, text[..length].ToArray()),
            LookupOutcome.TooSmall or LookupOutcome.OnDisk => new ChangeState(
                info.Version,
                Exists: true,
                info.Expiration,
                default,
                IsWhole: false
            ),
            _ => new ChangeState(info.Version, Exists: false, Expiration.None, default),
        };
    }

    /// <summary>
    /// The copies that a change needs: at least a majority, even with <c>WriteAck.Primary</c>, because the next change is computed from the
    /// result. A member that has not answered recently still counts until the membership suspects it. Otherwise two nodes that are slow to
    /// answer each other could both go on alone.
    /// </summary>
    private int CopiesNeeded(RoutingSnapshot routing)
    {
        // Each request of an application waits for its permit, so a permit does not wait for the replicas. If the leader crashes, the
        // permits whose copies had not left yet are granted again.
        if (batch[0].Request is PermitRequest)
        {
            return 1;
        }

        var alive = routing.LiveServers.Count(member =>
            routing.IsSelf(member) || (member.State == MemberState.Alive && !member.IsHeldBack)
        );
        return Math.Min(
            Quorum.CopiesNeeded(options.WriteAck == WriteAck.All ? WriteAck.All : WriteAck.Majority, routing.SlotMap.ReplicaCount),
            alive
        );
    }

    /// <summary>Finds the present entry; false if a member that may have a later one does not answer.</summary>
    private async ValueTask<bool> TryReadAsync(RoutingSnapshot routing, SlotRole role)
    {
        Take(ReadLocal());
        _doubt =
            options.MinimumMembers > 1 || batch.Any(static change => IsOfHolder(change.Request))
                ? routingManager.Silent.DoubtOf(_slot, routing)
                : null;
        if (role == SlotRole.Primary && !_isBehind && (_doubt is null || !routing.OtherServers.Any(IsFormerOwner)))
        {
            var needed = _lacksLease ? [.. _ahead.Union(LiveReplicas(routing))] : _ahead;
            return needed.Count == 0 || (await AskAsync(routing, needed).ConfigureAwait(false)).Count == needed.Count;
        }

        var holders = role == SlotRole.Importing ? routing.Import.HoldersOf(_slot) : [];
        var owners = routing.SlotMap.Owners(_slot).ToArray();
        var position = Array.IndexOf(owners, (ushort)routing.SelfIndex);
        var earlier = owners.Take(position).Select(owner => routing[owner]).ToArray();

        // Also ask members that have not answered recently: only the membership can say that a member no longer leads changes.
        var members = routing.LiveServers.Where(member =>
            !routing.IsSelf(member)
            && (member.State == MemberState.Alive || peerClient.IsUsable(member) || holders.Contains(member.Address))
        );
        var answered = await AskAsync(routing, [.. members]).ConfigureAwait(false);
        _doubt = answered.Exists(answer => IsFormerOwner(answer.Member)) ? null : _doubt;
        _first = Array.Find(earlier, owner => answered.Exists(answer => answer.Member == owner));
        if (
            holders.Any(holder => !answered.Exists(answer => answer.Member.Address == holder))
            || earlier.Any(owner => owner.State == MemberState.Alive && !answered.Exists(answer => answer.Member == owner))
            || answered.Exists(answer => answer.SlotMapHash != routing.SlotMap.Hash)
        )
        {
            // Under another slot map, another node may lead the key at the same time.
            return false;
        }

        // As in a read that the primary did not answer: enough owners must have answered that each acknowledged write is at one of them.
        var complete = 1 + answered.Count(static answer => answer.Role is SlotRole.Primary or SlotRole.Replica);
        var copies = Math.Min(Quorum.CopiesNeeded(options.WriteAck, routing.SlotMap.ReplicaCount), owners.Length);
        return position == 0 || complete + copies > owners.Length;
    }

    private IEnumerable<Member> LiveReplicas(RoutingSnapshot routing) =>
        routing
            .SlotMap.Owners(_slot)[1..]
            .ToArray()
            .Select(owner => routing[owner])
            .Where(static owner => owner.State == MemberState.Alive);

    /// <summary>The member was silent, and is back with all entries of the slot.</summary>
    private bool IsFormerOwner(Member member) => _doubt?.Owners.Contains(member.Record.Identity) == true;

    /// <summary>Asks members for their entries, takes the highest version into account, and returns who answered.</summary>
    private async ValueTask<List<(Member Member, SlotRole Role, ulong SlotMapHash)>> AskAsync(
        RoutingSnapshot routing,
        IReadOnlyList<Member> members
    )
    {
        var request = new ReadRequest(_key, routing.SlotMap.Hash, Renew: false, WithValue: true, AsHolder: true);
        var replies = await Task.WhenAll(
                members.Select(member =>
                    peerClient.SendAsync(member, request, routing, options.Timeouts.ReplicaReply, CancellationToken.None).AsTask()
                )
            )
            .ConfigureAwait(false);
        List<(Member, SlotRole, ulong)> answered = [];
        for (var i = 0; i < replies.Length; i++)
        {
            if (replies[i] is ReadReply { Outcome: not ReadOutcome.NotMine } read)
            {
                answered.Add((members[i], read.Role, read.SlotMapHash));
                var isOutdated =
                    read.Outcome == ReadOutcome.Hit && outdated.IsOutdated(members[i].Record.Identity, _key.Span, read.Version);
                if (read.Version > _held.Version && !_undone.Contains(read.Version) && TryInclude(read.Version))
                {
                    Take(
                        new ChangeState(
                            read.Version,
                            read.Outcome == ReadOutcome.Hit && !isOutdated,
                            read.Remaining.ToExpiration(Now),
                            read.Value.ToArray()
                        )
                    );
                }
            }

            replies[i].Release();
        }

        return answered;
    }

    /// <summary>The bucket of a rate limit has no plain writes that could be overtaken.</summary>
    private bool TryInclude(EntryVersion version) => batch[0].Request is PermitRequest || replicaWrites.Overtaken.TryInclude(version);

    private void Take(in ChangeState found)
    {
        if (found.Version > _held.Version && !_undone.Contains(found.Version))
        {
            _held = found;
        }
    }

    /// <summary>Makes all changes of the batch, each on top of the one before it.</summary>
    private ChangeState Compute(RoutingSnapshot routing)
    {
        var next = _held;
        foreach (var change in batch)
        {
            var version = TakesLock(change.Request, next) ? new(clock.Next(routing.TokenLane), routing.ChangeOrigin) : NewVersion(routing);
            var isInDoubt = IsInDoubt(change.Request, next);
            var waitsForFiles = _mayBeInFiles && next.Version == default && change.Request.NeedsPresentEntry;
            if (_isGivenUp || isInDoubt || waitsForFiles || !IsInTime(change, version))
            {
                change.Reply = new ChangeReply(_undone.Count == 0 ? ChangeOutcome.Refused : ChangeOutcome.Unknown, routing.SlotMap.Hash)
                {
                    AreOwnersSilent = isInDoubt && _doubt!.IsConfirmed && _undone.Count == 0,
                    WaitsForFiles = waitsForFiles && _undone.Count == 0,
                };
                continue;
            }

            var (changed, outcome, number) = ChangeFunction.Apply(change.Request, next, version, Now);
            next = changed;
            change.Reply = new ChangeReply(outcome, routing.SlotMap.Hash, next.Version, number);
        }

        // Replace what an earlier attempt has stored, even if this attempt changes nothing.
        return next.Version == _held.Version && _undone.Count > 0 && _held.IsWhole ? next with { Version = NewVersion(routing) } : next;
    }

    private EntryVersion NewVersion(RoutingSnapshot routing) => new(clock.Next(), routing.ChangeOrigin);

    /// <summary>
    /// Whether the change must wait for silent owners. A release that finds no lock always waits. Otherwise the caller's lock would remain
    /// at the silent owners, or the tombstone would erase another holder's lock when these owners return.
    /// </summary>
    private bool IsInDoubt(ChangeRequest request, in ChangeState held) =>
        _doubt is not null
        && held.Version.Clock <= _doubt.Since
        && (IsOfHolder(request) ? !held.Exists : options.MinimumMembers > 1 && request.NeedsPresentEntry);

    /// <summary>Whether the request releases or extends a lock.</summary>
    private static bool IsOfHolder(ChangeRequest request) => request is CompareAndSetRequest { LockId.IsEmpty: false };

    /// <summary>Whether the request acquires a lock. The clock in the version of a lock is its fencing token.</summary>
    private static bool TakesLock(ChangeRequest request, in ChangeState held) =>
        !held.Exists
        && KeySpaces.Has(request.Key.Span, KeyTraits.UniqueClocks)
        && request is CompareAndSetRequest { Condition: ChangeCondition.Absent, Remove: false };

    /// <summary>
    /// The deadline bounds the version, not the moment of storing. So this node may be paused at any point, and its wall clock may be
    /// wrong: what it stores still loses against each write that began after the deadline.
    /// </summary>
    private bool IsInTime(PendingChange change, EntryVersion version)
    {
        var request = change.Request;
        return version.Clock
            <= (request.Deadline != 0 ? request.Deadline : HybridClock.Add(request.Id.Clock, options.Timeout + request.ExtraTime));
    }

    private bool IsAnyInTime(EntryVersion version)
    {
        for (var i = batch.Count - 1; i >= 0; i--)
        {
            if (IsInTime(batch[i], version))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Refuses all changes, and replaces what earlier attempts have stored. This must not use a new version: the old value would then
    /// overwrite writes that were acknowledged since.
    /// </summary>
    private async Task EndLateAsync(RoutingSnapshot routing)
    {
        End(ChangeOutcome.Refused, routing);
        if (_undone.Count == 0 || !_held.IsWhole)
        {
            return;
        }

        if (_spare > _held.Version)
        {
            await TryStoreAsync(routing, _held with { Version = _spare }).ConfigureAwait(false);
        }
        else
        {
            replicaWrites.Take(RecordOf(_held, Now, out _), out _);
        }
    }

    private EntryRecord RecordOf(in ChangeState state, long now, out Expiration expiration)
    {
        expiration = state.Exists
            ? state.Expiration
            : new RemainingTime((long)options.TombstoneLifetime.TotalMilliseconds, 0, 0).ToExpiration(now);
        return new EntryRecord(
            _key,
            state.Version,
            expiration.ToRemaining(now, now),
            state.Exists ? EntryFlags.None : EntryFlags.Tombstone,
            state.Value
        );
    }

    /// <summary>Stores the new entry and its copies. False if it must be computed again.</summary>
    private async ValueTask<bool> TryStoreAsync(RoutingSnapshot routing, ChangeState next)
    {
        var isAlone = routing.IsAlone && routing.Owners.Length == 1;
        var now = Now;
        var entry = RecordOf(next, now, out var expiration);

        // A writer copies the value, which a node without peers can spare.
        using var copies = replicaWrites.WriterOf(
            isAlone ? entry with { Value = default } : entry,
            _held.Version,
            routing,
            options.Timeouts.LongestWrite(entry.Value.Length),
            next.Patch
        );
        if (_first is not null)
        {
            copies.SendToHolder(_first);
        }

        await copies.WaitAsync(needed: int.MaxValue).ConfigureAwait(false);
        if (copies.HasFailed || copies.Ahead.Count > 0 || !routingManager.IsCurrent(routing))
        {
            if (copies.HasFailed || copies.Stored > 1)
            {
                // The preceding owner may have the new entry, and callers may have seen it there. So the change is neither repeated, which
                // could apply it twice, nor undone. But what earlier attempts have stored must still be replaced.
                if (_undone.Count == 0)
                {
                    End(ChangeOutcome.Unknown, routing);
                    return true;
                }

                _isGivenUp = true;
            }

            return Undo(next.Version, copies.Ahead);
        }

        // The store refuses a write with a condition if it does not fit, instead of evicting it on arrival.
        var condition = new ReplaceCondition(_first is not null ? next.Version : _undone.Append(_held.Version).Max());
        var info = new EntryInfo(next.Version, expiration, now, entry.Flags);
        switch (store.Apply(_key.Span, info, new ReadOnlySequence<byte>(isAlone ? entry.Value : copies.Entry.Value), condition, out _))
        {
            case ApplyOutcome.TooLarge:
                // The preceding owner may have had room for the entry.
                End(copies.Stored > 1 ? ChangeOutcome.Unknown : ChangeOutcome.TooLarge, routing);
                return true;
            case ApplyOutcome.Older when _first is null:
                return Undo(next.Version, []);
        }

        var dropped = nearDirectory.DropAsync(_key.Span, _slot, isLeading: true);

        // This version also replaces the abandoned attempts of this round.
        replicaWrites.RememberChange(entry, _undone.Append(_held.Version).Max());
        if (isAlone && routingManager.Current.IsAlone)
        {
            // A cache without peers needs no tombstone, because no other node has an older copy.
            if (info.IsTombstone && !store.KeepsTombstones)
            {
                store.Forget(_key.Span, info.Version);
            }

            return true;
        }

        if (isAlone || (!routingManager.IsCurrent(routing) && _first is null))
        {
            // A new owner may have finished its import from this node before the change.
            return Undo(next.Version, []);
        }

        copies.SendToOwners(except: _first);
        await copies.WaitAsync(CopiesNeeded(routing)).ConfigureAwait(false);
        await dropped.ConfigureAwait(false);
        var isSuperseded = ReadLocal().Version != next.Version;
        if (copies.Ahead.Count > 0 && !isSuperseded && _first is null && routingManager.IsCurrent(routing))
        {
            return Undo(next.Version, copies.Ahead);
        }

        await replicaWrites.RevokeUnreachedAsync(copies).ConfigureAwait(false);

        // A member that failed meanwhile is no longer reachable, and not needed either.
        var hasTooFewCopies = copies.Stored < CopiesNeeded(routing) && !(copies.Ahead.Count > 0 && isSuperseded);
        if (hasTooFewCopies || await HasTooFewMembersAsync(routing).ConfigureAwait(false))
        {
            End(ChangeOutcome.Unknown, routing);
        }

        return true;
    }

    /// <summary>Abandons this attempt, so that the next attempt replaces its entry on all nodes.</summary>
    private bool Undo(EntryVersion version, IReadOnlyList<Member> ahead)
    {
        _undone.Add(version);
        (_ahead, _first) = (ahead, null);
        return false;
    }

    /// <summary>Gives all changes the same outcome. The outcome is unknown if an earlier attempt may have stored its entry.</summary>
    private void End(ChangeOutcome outcome, RoutingSnapshot routing)
    {
        foreach (var change in batch)
        {
            change.Reply = new ChangeReply(_undone.Count == 0 ? outcome : ChangeOutcome.Unknown, routing.SlotMap.Hash);
        }
    }
}
