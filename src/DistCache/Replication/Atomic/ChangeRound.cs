using System.Buffers;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// One batch of changes of a key, at the node that leads it.
/// <list type="number">
/// <item>The slot's primary reads the present entry from its own memory. Any other leader asks all live members, and takes the highest version.</item>
/// <item>It computes the new entry, with a version above the one that it read. It refuses a change whose deadline is below that version.</item>
/// <item>A leader that is not the primary first sends the new entry to the first owner before it that answered: callers that reach that one change the key there.</item>
/// <item>It stores the new entry, unless a write came in between.</item>
/// <item>It sends the new entry to the other owners, with the version that it was made from.</item>
/// <item>If a member has another node's later version, the leader takes that one and makes the changes again on top of it, under a new version.</item>
/// </list>
/// </summary>
internal sealed class ChangeRound(
    IReadOnlyList<PendingChange> batch,
    RoutingManager routingManager,
    EntryStore store,
    ReplicaWriteHandler replicaWrites,
    PeerClient peerClient,
    PauseDetector pauseDetector,
    NearCopyDirectory nearDirectory,
    RunningWrites runningWrites,
    HybridClock clock,
    TimeProvider time,
    ReplicationOptions options
)
{
    /// <summary>A bound for a loop that ends by time: each attempt after a refusal takes at least one answer of another node.</summary>
    private const int MaximumAttempts = 100;

    private readonly ReadOnlyMemory<byte> _key = batch[0].Request.Key.ToArray();
    private readonly Slot _slot = Slot.Of(batch[0].Request.Key.Span);
    private readonly long _startedAt = time.GetTimestamp();

    /// <summary>The versions of earlier attempts. They must be replaced, and nothing may be made from them.</summary>
    private readonly List<EntryVersion> _undone = [];

    /// <summary>The highest version that is no attempt of this round.</summary>
    private ChangeState _held = new(default, Exists: false, Expiration.None, default);

    /// <summary>The members that have a version which this node lacks.</summary>
    private IReadOnlyList<Member> _ahead = [];

    /// <summary>
    /// The first owner before this node that answered. It must store the new entry before any other node does: callers that reach it change the key there.
    /// </summary>
    private Member? _first;

    /// <summary>This node has the slot as its primary, but lacks a write: a caller knows of a higher version.</summary>
    private bool _isBehind;

    /// <summary>The time is over, or whether the changes were made is unknown. What earlier attempts have left is replaced, and the changes are not made again.</summary>
    private bool _isGivenUp;

    /// <summary>Why the key may have an entry that this node could not read; null if <see cref="_held"/> is the present one.</summary>
    private SlotDoubt? _doubt;

    /// <summary>A version above all attempts and within the deadline, under which they can be undone however late that happens.</summary>
    private EntryVersion _spare;

    public async Task RunAsync()
    {
        for (var attempt = 0; attempt < MaximumAttempts; attempt++)
        {
            pauseDetector.CheckForPause();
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

    /// <summary>Members outside of the slot map do not count: the side of a partition that has more of the slot map's nodes goes on.</summary>
    private async ValueTask<bool> HasTooFewMembersAsync(RoutingSnapshot routing) =>
        options.MinimumMembers > 1
        && await replicaWrites.Answering.CountAsync(routing, routing.Owners).ConfigureAwait(false) < options.MinimumMembers;

    /// <summary>The entry in this node's memory. Of a value that is too long for a number only the version matters.</summary>
    private ChangeState ReadLocal()
    {
        Span<byte> text = stackalloc byte[ChangeState.LongestNumber];
        var outcome = store.Read(_key.Span, text, renew: true, out var info, out var length);
        return outcome switch
        {
            LookupOutcome.Hit => new ChangeState(info.Version, Exists: true, info.Expiration, text[..length].ToArray()),
            LookupOutcome.TooSmall => new ChangeState(info.Version, Exists: true, info.Expiration, default, IsWhole: false),
            _ => new ChangeState(info.Version, Exists: false, Expiration.None, default),
        };
    }

    /// <summary>
    /// The copies that a change needs: at least a majority, also where a plain write is acknowledged by its primary alone, because the next change is made from it.
    /// A member that has not answered lately still counts until the membership suspects it. Otherwise two nodes that are slow to answer each other could both go on
    /// alone.
    /// </summary>
    private int CopiesNeeded(RoutingSnapshot routing)
    {
        var alive = routing.LiveMembers.Count(member =>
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
            options.MinimumMembers > 1 || batch.Any(static change => IsRelease(change.Request))
                ? routingManager.Silent.DoubtOf(_slot, routing)
                : null;
        if (role == SlotRole.Primary && !_isBehind && (_doubt is null || !routing.Others.Any(IsFormerOwner)))
        {
            return _ahead.Count == 0 || (await AskAsync(routing, _ahead).ConfigureAwait(false)).Count == _ahead.Count;
        }

        var holders = role == SlotRole.Importing ? routing.Import.HoldersOf(_slot) : [];
        var owners = routing.SlotMap.Owners(_slot).ToArray();
        var position = Array.IndexOf(owners, (ushort)routing.SelfIndex);
        var earlier = owners.Take(position).Select(owner => routing[owner]).ToArray();

        // Also a member that has not answered lately: only the membership can say that it leads no changes any more.
        var members = routing.LiveMembers.Where(member =>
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
            // By another slot map, another node may lead the key at the same time.
            return false;
        }

        // As with a read that the primary did not answer: one of these owners has each acknowledged write.
        var complete = 1 + answered.Count(static answer => answer.Role is SlotRole.Primary or SlotRole.Replica);
        var copies = Math.Min(Quorum.CopiesNeeded(options.WriteAck, routing.SlotMap.ReplicaCount), owners.Length);
        return position == 0 || complete + copies > owners.Length;
    }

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
                if (read.Version > _held.Version && !_undone.Contains(read.Version) && replicaWrites.Overtaken.TryInclude(read.Version))
                {
                    Take(
                        new ChangeState(
                            read.Version,
                            read.Outcome == ReadOutcome.Hit,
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
            if (_isGivenUp || isInDoubt || !IsInTime(change, version))
            {
                change.Reply = new ChangeReply(_undone.Count == 0 ? ChangeOutcome.Refused : ChangeOutcome.Unknown, routing.SlotMap.Hash)
                {
                    AreOwnersSilent = isInDoubt && _doubt!.IsConfirmed && _undone.Count == 0,
                };
                continue;
            }

            var (changed, outcome, number) = ChangeFunction.Apply(change.Request, next, version, Now);
            next = changed;
            change.Reply = new ChangeReply(outcome, routing.SlotMap.Hash, next.Version, number);
        }

        // What an earlier attempt has stored must go, even if nothing is to be changed any more.
        return next.Version == _held.Version && _undone.Count > 0 && _held.IsWhole ? next with { Version = NewVersion(routing) } : next;
    }

    private EntryVersion NewVersion(RoutingSnapshot routing) => new(clock.Next(), routing.ChangeOrigin);

    /// <summary>
    /// Whether the change must wait for silent owners. A release that finds no lock always does: it would leave its own lock with them, or its
    /// tombstone would erase another holder's when they return.
    /// </summary>
    private bool IsInDoubt(ChangeRequest request, in ChangeState held) =>
        _doubt is not null
        && held.Version.Clock <= _doubt.Since
        && (IsRelease(request) ? !held.Exists : options.MinimumMembers > 1 && request.NeedsPresentEntry);

    private static bool IsRelease(ChangeRequest request) => request is CompareAndSetRequest { LockId.IsEmpty: false };

    /// <summary>The clock in the version of a lock is its fencing token.</summary>
    private static bool TakesLock(ChangeRequest request, in ChangeState held) =>
        !held.Exists
        && EntryKey.IsPinned(request.Key.Span)
        && request is CompareAndSetRequest { Condition: ChangeCondition.Nothing, Remove: false };

    /// <summary>
    /// The deadline bounds the version, not the moment of storing. So this node may be paused at any point, and its wall clock may be wrong:
    /// what it stores still loses against each write that began after the deadline.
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
    /// Refuses all changes, and replaces what earlier attempts have left. A new version must not be used for that: with it the old value would
    /// replace writes that were acknowledged since.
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
        using var copies = replicaWrites.WriterOf(entry, _held.Version, routing, options.Timeouts.LongestWrite(entry.Value.Length));
        if (_first is not null)
        {
            copies.SendToHolder(_first);
        }

        await copies.WaitAsync(needed: int.MaxValue).ConfigureAwait(false);
        if (copies.HasFailed || copies.Ahead.Count > 0 || !routingManager.IsCurrent(routing))
        {
            if (copies.HasFailed || copies.Stored > 1)
            {
                // It may have the new entry, and callers may have seen it there. So the change is neither made again, which could count twice, nor undone. But what earlier
                // attempts have left must be replaced.
                if (_undone.Count == 0)
                {
                    End(ChangeOutcome.Unknown, routing);
                    return true;
                }

                _isGivenUp = true;
            }

            return Undo(next.Version, copies.Ahead);
        }

        var condition = _first is not null ? ReplaceCondition.None : new ReplaceCondition(_undone.Append(_held.Version).Max());
        var info = new EntryInfo(next.Version, expiration, now, entry.Flags);
        switch (store.Apply(_key.Span, info, new ReadOnlySequence<byte>(copies.Entry.Value), condition, out _))
        {
            case ApplyOutcome.TooLarge:
                // The owner before this one may have had room for it.
                End(copies.Stored > 1 ? ChangeOutcome.Unknown : ChangeOutcome.TooLarge, routing);
                return true;
            case ApplyOutcome.Older when _first is null:
                return Undo(next.Version, []);
        }

        var dropped = nearDirectory.DropAsync(_key.Span, _slot, isLeading: true);

        // The earlier attempts are in it too.
        replicaWrites.MadeFrom.GetOrAdd(next.Version, _undone.Append(_held.Version).Max());
        if (isAlone && routingManager.Current.IsAlone)
        {
            // A cache without peers needs no tombstone, because no other node has an older copy.
            if (info.IsTombstone && !store.KeepsTombstones)
            {
                store.Forget(_key.Span, info.Version);
            }

            return true;
        }

        if (!routingManager.IsCurrent(routing) && _first is null)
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

        // A member that failed meanwhile is no longer reachable, and not needed either.
        var hasTooFewCopies = copies.Stored < CopiesNeeded(routing) && !(copies.Ahead.Count > 0 && isSuperseded);
        if (hasTooFewCopies || await HasTooFewMembersAsync(routing).ConfigureAwait(false))
        {
            End(ChangeOutcome.Unknown, routing);
        }

        return true;
    }

    /// <summary>Lets the next attempt replace what this one has stored anywhere.</summary>
    private bool Undo(EntryVersion version, IReadOnlyList<Member> ahead)
    {
        _undone.Add(version);
        (_ahead, _first) = (ahead, null);
        return false;
    }

    /// <summary>Gives all changes the same outcome; an unknown one if an earlier attempt may have left something.</summary>
    private void End(ChangeOutcome outcome, RoutingSnapshot routing)
    {
        foreach (var change in batch)
        {
            change.Reply = new ChangeReply(_undone.Count == 0 ? outcome : ChangeOutcome.Unknown, routing.SlotMap.Hash);
        }
    }
}
