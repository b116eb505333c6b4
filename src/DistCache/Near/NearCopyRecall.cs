using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Near;

/// <summary>
/// A node that begins to lead slots does not know which members have copies from the node before it. So it tells all of them to drop those, and acknowledges no write
/// before they have answered or every earlier lease has ended.
/// <para>
/// With this claim goes the hash of the node's slot map, and with the answer that of the other one. Only while all members have named the same one are there leases:
/// otherwise two nodes may lead the same slot, and a write at one does not end the copies from the other.
/// </para>
/// </summary>
internal sealed class NearCopyRecall(
    RoutingManager routingManager,
    PeerClient peerClient,
    TimeProvider time,
    TimeSpan longestLease,
    TimeSpan timeout
)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<NodeIdentity, (long At, Task Done)> _skipped = [];

    /// <summary>The slot map in the last claim of each member.</summary>
    private readonly Dictionary<NodeIdentity, (ulong Number, ulong SlotMapHash)> _maps = [];

    private volatile Announcement? _announcement;
    private volatile RoutingSnapshot? _agreed;
    private ulong _lastNumber;

    /// <summary>
    /// After <see cref="SkipAsync"/> the members take no lease from that primary for this long. The sender counts on it for half of that, from sending on.
    /// </summary>
    public TimeSpan SkipTime => timeout;

    /// <summary>The copies that this node keeps of other nodes' entries; null if it keeps none.</summary>
    public INearCopies? Near { get; set; }

    /// <summary>Completes when no member uses copies that it got by an earlier slot map, or before this node was paused.</summary>
    public Task AnnounceAsync() => CurrentAnnouncement().Done;

    /// <summary>Tells members that are new what the others know already, and forgets those that are gone.</summary>
    public void FollowMembers()
    {
        var claim = CurrentAnnouncement();
        var routing = routingManager.Current;
        Member[] others;
        lock (_lock)
        {
            others = [.. routing.LiveMembers.Where(member => !routing.IsSelf(member) && claim.Told.Add(member.Record.Identity))];
            foreach (
                var gone in claim.Told.Where(identity => !routing.LiveMembers.Any(member => member.Record.Identity == identity)).ToArray()
            )
            {
                claim.Told.Remove(gone);
                _maps.Remove(gone);
            }
        }

        foreach (var member in others)
        {
            _ = TellAsync(member, claim.Request, () => claim == _announcement);
        }
    }

    /// <summary>Completes when no member uses copies from this silent primary.</summary>
    public Task SkipAsync(RoutingSnapshot routing, Member primary)
    {
        TaskCompletionSource done;
        var identity = primary.Record.Identity;
        lock (_lock)
        {
            if (_skipped.TryGetValue(identity, out var last) && time.GetElapsedTime(last.At) < SkipTime / 2)
            {
                return last.Done;
            }

            done = new TaskCompletionSource();
            _skipped[identity] = (time.GetTimestamp(), done.Task);
        }

        // This node may have copies from that primary too.
        var startedAt = time.GetTimestamp();
        var recall = new RecallRequest(Number: 0, routing.SlotMap.Hash, identity);
        Near?.Recall(routing.View.Self.Record.Identity, recall);
        _ = EndAsync(done, [.. routing.LiveMembers.Where(member => !routing.IsSelf(member) && member != primary)], recall, () =>
            time.GetElapsedTime(startedAt) < SkipTime / 2
        );
        return done.Task;
    }

    /// <summary>Answers another member's claim with this node's own.</summary>
    public RecallReply Handle(NodeIdentity from, RecallRequest request)
    {
        if (request.Skipped == from)
        {
            Learn(from, request.Number, request.SlotMapHash);
        }

        var claim = CurrentAnnouncement();
        return new RecallReply(claim.Request.Number, claim.Request.SlotMapHash);
    }

    /// <summary>All live members have named this slot map.</summary>
    public bool IsAgreed(RoutingSnapshot routing)
    {
        if (ReferenceEquals(_agreed, routing))
        {
            return true;
        }

        lock (_lock)
        {
            foreach (var member in routing.LiveMembers)
            {
                if (
                    !routing.IsSelf(member)
                    && (!_maps.TryGetValue(member.Record.Identity, out var map) || map.SlotMapHash != routing.SlotMap.Hash)
                )
                {
                    return false;
                }
            }

            _agreed = routing;
            return true;
        }
    }

    private void Learn(NodeIdentity from, ulong number, ulong slotMapHash)
    {
        lock (_lock)
        {
            // A late message must not name an earlier slot map after a later one.
            if (!_maps.TryGetValue(from, out var last) || last.Number < number)
            {
                _maps[from] = (number, slotMapHash);
                _agreed = null;
            }
        }
    }

    private Announcement CurrentAnnouncement()
    {
        if (_announcement is { } claim && claim.Epoch == routingManager.Current.Epoch)
        {
            return claim;
        }

        var done = new TaskCompletionSource();
        Member[] others;
        lock (_lock)
        {
            // Read again under the lock: claims are numbered in the order of the slot maps.
            var routing = routingManager.Current;
            if (_announcement is { } other && other.Epoch == routing.Epoch)
            {
                return other;
            }

            others = [.. routing.LiveMembers.Where(member => !routing.IsSelf(member))];
            var request = new RecallRequest(++_lastNumber, routing.SlotMap.Hash, routing.View.Self.Record.Identity);
            _announcement = claim = new Announcement(
                routing.Epoch,
                request,
                done.Task,
                [.. others.Select(static member => member.Record.Identity)]
            );
        }

        _ = EndAsync(done, others, claim.Request, () => claim == _announcement);
        return claim;
    }

    private async Task EndAsync(TaskCompletionSource done, Member[] others, RecallRequest request, Func<bool> isNeeded)
    {
        await Task.WhenAny(Task.WhenAll(others.Select(member => TellAsync(member, request, isNeeded))), Task.Delay(longestLease, time))
            .ConfigureAwait(false);
        done.SetResult();
    }

    /// <summary>Repeats the message until the member has answered.</summary>
    private async Task TellAsync(Member member, RecallRequest request, Func<bool> isNeeded)
    {
        do
        {
            var rest = Task.Delay(longestLease / 4, time);
            switch (await peerClient.SendAsync(member.Address, request, longestLease, CancellationToken.None).ConfigureAwait(false))
            {
                case RecallReply reply:
                    Learn(member.Record.Identity, reply.Number, reply.SlotMapHash);
                    return;
                case PeerFault { Kind: FaultKind.Unsupported }:
                    return;
            }

            // A fault that comes at once says nothing about the copies there.
            await rest.ConfigureAwait(false);
        } while (isNeeded() && routingManager.Current.LiveMembers.Any(other => other.Record.Identity == member.Record.Identity));
    }

    /// <param name="Epoch">Each routing epoch has an announcement of its own.</param>
    /// <param name="Request">What the members are told.</param>
    /// <param name="Done">Completes when no earlier copy is used.</param>
    /// <param name="Told">The members that have been told, or will be.</param>
    private sealed record Announcement(RoutingEpoch Epoch, RecallRequest Request, Task Done, HashSet<NodeIdentity> Told);
}
