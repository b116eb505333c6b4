using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// Slows the asynchronous writes of this node's callers down to the speed of the owners' disk tiers, by credit-based flow control.
/// <list type="number">
/// <item>An owner with a tier says how many bytes this node may write: see <see cref="OwnerRoom"/>.</item>
/// <item>A write without credit waits on its own node, before it has a version or a deadline. So the owner answers each write at once,
/// and does not look stalled. Later writes of the key wait behind it: see <see cref="WriteOrder"/>.</item>
/// <item>When its time is used up, the write goes on, and the owner evicts entries for it.</item>
/// </list>
/// </summary>
internal sealed class BackPressure(
    RoutingManager routingManager,
    EntryStore store,
    PeerClient peerClient,
    StalledOwners stalled,
    BackgroundTasks tasks,
    TimeProvider time,
    ReplicationOptions options
)
{
    /// <summary>Waiting values are on the heap, which a caller that awaits nothing must not fill. Further writes do not wait.</summary>
    public const long MaximumWaitingBytes = 2L * PeerLimits.MaximumValueBytes;

    /// <summary>About what the tasks and the timer of a waiting write take on the heap.</summary>
    private const int WaiterBytes = 2 << 10;

    /// <summary>About what an entry takes for its header and its place in the index.</summary>
    private const int HeaderBytes = 64;

    /// <summary>Rounded up to its chunk or page, an entry takes up to this many times its bytes.</summary>
    private const int WorstRounding = 2;

    /// <summary>An owner without room says so after this time, which is too short to make it look stalled.</summary>
    private static readonly TimeSpan ReplyDelay = HedgeDelay.Shortest / 2;

    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<NodeIdentity, OwnerRoom> _rooms = new();
    private long _waitingBytes;
    private volatile bool _isClosed;

    /// <summary>The writes that wait for room or for a cancelled change, and those behind them.</summary>
    public WriteOrder Order { get; } = new();

    /// <summary>Enough writes wait to keep the disks busy. A caller with many values should not begin more of them at once.</summary>
    public bool IsCrowded => Volatile.Read(ref _waitingBytes) > MaximumWaitingBytes / 8;

    /// <summary>Whether a node that is alone may store a value at once, without a claim.</summary>
    public bool HasRoomHere(long valueLength) =>
        store.Tier is not { } tier || _isClosed || (Volatile.Read(ref _waitingBytes) == 0 && !tier.MustWait(valueLength));

    /// <summary>
    /// Claims room for a write, which the caller must begin next. If room is missing, the write finds that it is not its turn yet. Returns
    /// null if no owner has a tier.
    /// </summary>
    public RoomClaim? Claim(ReadOnlySpan<byte> key, int valueLength, CancellationToken cancellationToken)
    {
        if (_isClosed || EntryKey.IsPinned(key) || FindRooms(key) is not { } rooms)
        {
            return null;
        }

        var claim = new RoomClaim(this, key.Length + valueLength + HeaderBytes, rooms);
        if (Volatile.Read(ref _waitingBytes) + claim.Bytes > MaximumWaitingBytes)
        {
            return null;
        }

        // All owners queue the claims in the same order, so no two writes wait for each other's room.
        Update(claim, static (room, claim) => room.Add(claim));
        if (!claim.Task.IsCompleted)
        {
            // One limit to wait for room, and one for the write itself.
            var limit = options.Timeouts.ForValue(valueLength).Operation;
            claim.MarkWaiting(2 * limit, time);
            Order.HoldUntil(key, WaitAsync(claim, limit, cancellationToken));
        }

        return claim;
    }

    /// <summary>The write has ended, so the owners' next replies reflect it.</summary>
    public void End(RoomClaim claim)
    {
        claim.HasEnded = true;
        Update(claim, static (room, claim) => room.End(claim));
    }

    /// <summary>Ends all waits, because this node is about to refuse writes.</summary>
    public void Close()
    {
        _isClosed = true;
        lock (_lock)
        {
            foreach (var (_, room) in _rooms.OrderBy(static known => known.Key.Origin))
            {
                room.AdmitAll();
            }
        }
    }

    /// <summary>Says how much a member may write to this node. All members may write at once, so each gets an equal share.</summary>
    public async ValueTask<PeerReply> HandleAsync(RoomRequest request)
    {
        if (store.Tier is not { IsWorking: true } tier)
        {
            return RoomReply.Unlimited;
        }

        if (!await tier.TryWaitForRoomAsync(request.Bytes, ReplyDelay).ConfigureAwait(false))
        {
            return RoomReply.None;
        }

        var shares = WorstRounding * Math.Max(1, routingManager.Current.LiveMembers.Length);
        var (spare, reserve) = tier.MeasureRoom();
        var lasting = reserve / 2 / shares;
        return new RoomReply(Math.Max(request.Bytes, Math.Max(spare / shares, lasting)), lasting);
    }

    private List<(Member Owner, OwnerRoom Room)>? FindRooms(ReadOnlySpan<byte> key)
    {
        var (routing, slot) = (routingManager.Current, Slot.Of(key));
        List<(Member, OwnerRoom)>? rooms = null;
        foreach (var owner in routing.SlotMap.Owners(slot))
        {
            Add(routing[owner]);
        }

        foreach (var replica in routing.TemporaryReplicas(slot))
        {
            Add(replica);
        }

        return rooms;

        void Add(Member owner)
        {
            if (HasTier(owner, routing))
            {
                (rooms ??= new(routing.SlotMap.OwnerCount)).Add((owner, RoomOf(owner, routing)));
            }
        }
    }

    /// <summary>False also for an owner that writes skip.</summary>
    private bool HasTier(Member owner, RoutingSnapshot routing) =>
        routing.IsSelf(owner)
            ? store.Tier is not null
            : peerClient.IsUsable(owner)
                && (peerClient.FeaturesOf(owner) & PeerFeatures.DiskTier) == PeerFeatures.DiskTier
                && stalled.WatchOf(owner, routing) is not { IsPassedOver: true };

    private OwnerRoom RoomOf(Member owner, RoutingSnapshot routing)
    {
        if (_rooms.TryGetValue(owner.Record.Identity, out var room))
        {
            return room;
        }

        foreach (var gone in _rooms.Keys.Except(routing.LiveServers.Select(static member => member.Record.Identity)))
        {
            _rooms.TryRemove(gone, out _);
        }

        return _rooms.GetOrAdd(owner.Record.Identity, new OwnerRoom());
    }

    private void Update(RoomClaim claim, Action<OwnerRoom, RoomClaim> update)
    {
        List<(Member Owner, OwnerRoom Room, RoomRequest Request)>? due = null;
        lock (_lock)
        {
            foreach (var (owner, room) in claim.Rooms)
            {
                update(room, claim);
                if (room.TryBeginRequest() is { } request)
                {
                    (due ??= []).Add((owner, room, request));
                }
            }
        }

        due?.ForEach(next => tasks.Run(nameof(BackPressure), () => AskAsync(next.Owner, next.Room, next.Request)));
    }

    private async Task AskAsync(Member owner, OwnerRoom room, RoomRequest? request)
    {
        while (request is not null)
        {
            RoomReply? reply = null;
            try
            {
                reply = await SendAsync(owner, request).ConfigureAwait(false) as RoomReply;
            }
            finally
            {
                lock (_lock)
                {
                    room.EndRequest(request, reply);
                    request = reply is null ? null : room.TryBeginRequest();
                }
            }
        }
    }

    /// <summary>A stalled or silent owner is found out as by a write, so the writes that follow do not wait for it again.</summary>
    private ValueTask<PeerReply> SendAsync(Member owner, RoomRequest request) =>
        routingManager.Current is var routing && routing.IsSelf(owner)
            ? HandleAsync(request)
            : new(stalled.SendAsync(owner, request, routing, options.Timeouts.PrimaryReply + ReplyDelay, CancellationToken.None));

    private async Task WaitAsync(RoomClaim claim, TimeSpan limit, CancellationToken cancellationToken)
    {
        Interlocked.Add(ref _waitingBytes, claim.Bytes + WaiterBytes);
        try
        {
            await time.Rejoin(claim.Task).WaitAsync(limit, time, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            Interlocked.Add(ref _waitingBytes, -claim.Bytes - WaiterBytes);
        }
    }
}
