using System.Buffers;
using System.Buffers.Binary;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Near;

/// <summary>
/// Keeps near copies of other nodes' entries, and serves them while this node has a lease from their primary.
/// <list type="number">
/// <item>Near copies have their own store. Two numbers are appended to each key: the generation of the lease and the stamp of the key's
/// bucket.</item>
/// <item>When either number changes, all near copies under the earlier number become unreachable at once. The store evicts them like any
/// unused entry.</item>
/// <item>A read takes both numbers before it asks the primary. So an answer that a write has overtaken is stored under a key that no later
/// read uses.</item>
/// <item>Anything derived from an entry, such as a deserialized object, is up to date while both numbers stay the same. That also holds for
/// entries that this node leads itself.</item>
/// </list>
/// <see cref="NearCopyDirectory"/> is the primary's side of this protocol.
/// </summary>
/// <param name="routingManager">Knows the primaries.</param>
/// <param name="agreement">Says whether there may be leases.</param>
/// <param name="peerClient">Reaches the primaries.</param>
/// <param name="store">Holds the near copies; null if this node keeps none.</param>
/// <param name="time">The clock.</param>
/// <param name="timeouts">Has the length of a lease.</param>
/// <param name="longestLife">How long a near copy is used at most.</param>
internal sealed class NearCopies(
    RoutingManager routingManager,
    SlotMapAgreement agreement,
    PeerClient peerClient,
    EntryStore? store,
    TimeProvider time,
    Timeouts timeouts,
    TimeSpan longestLife
)
{
    private const int NumberBytes = 2 * sizeof(uint);

    /// <summary>
    /// After a refusal or an answer that cannot be used yet, the next request waits for <c>Timeouts.Lease</c> divided by this number.
    /// </summary>
    private const int RetriesPerLease = 8;

    private readonly uint[] _bucketStamps = new uint[KeyBucket.Count];
    private readonly long _lease = (long)(timeouts.Lease.TotalSeconds * time.TimestampFrequency);
    private readonly long _longestLife = (long)Math.Min(longestLife.TotalSeconds * time.TimestampFrequency, long.MaxValue / 4);
    private volatile Leases? _leases;
    private volatile bool _isClosed;
    private uint _lastGeneration;
    private uint _clears;

    /// <summary>Reads a near copy. A miss if there is none, or if it may be out of date.</summary>
    public LookupOutcome Read(
        ReadOnlySpan<byte> key,
        Slot slot,
        Span<byte> destination,
        out EntryInfo info,
        out int valueLength,
        out EntryTicket ticket
    )
    {
        (info, valueLength, ticket) = (default, 0, default);
        if (store is null || _isClosed || key.Length > EntryKey.MaximumBytes - NumberBytes)
        {
            return LookupOutcome.Miss;
        }

        var routing = routingManager.Current;
        var primary = routing.SlotMap.Owners(slot)[0];
        var now = time.GetTimestamp();
        if (LeaseFrom(routing, primary) is not { } lease || lease.At(now) is not { } term)
        {
            return LookupOutcome.Miss;
        }

        if (now >= term.RenewAt)
        {
            Renew(lease, routing[primary], routing, now);
        }

        ticket = TicketOf(key, primary, term.Generation);
        Span<byte> numbered = stackalloc byte[key.Length + NumberBytes];
        Number(key, ticket.Generation, ticket.BucketStamp, numbered);
        return store.Read(numbered, destination, renew: true, out info, out valueLength);
    }

    /// <summary>Called before a read is sent to the primary. Any later write invalidates the ticket.</summary>
    public NearTicket Begin(ReadOnlySpan<byte> key, Slot slot, RoutingSnapshot routing)
    {
        var primary = routing.SlotMap.Owners(slot)[0];
        if (store is null || LeaseFrom(routing, primary) is not { } lease)
        {
            return default;
        }

        var now = time.GetTimestamp();
        var isPopular = lease.IsPopular(now, _lease);
        if (lease.At(now) is not { } term)
        {
            if (isPopular)
            {
                Renew(lease, routing[primary], routing, now);
            }

            return default;
        }

        var bucketStamp = Volatile.Read(ref _bucketStamps[KeyBucket.Of(key)]);
        return new NearTicket(term.Holder, term.Generation, bucketStamp, time.GetUtcNow().ToUnixTimeMilliseconds());
    }

    /// <summary>Keeps the primary's answer as a near copy, unless the ticket is invalid by now.</summary>
    public void Keep(in NearTicket ticket, ReadOnlySpan<byte> key, ReadReply reply)
    {
        if (
            store is null
            || ticket.BucketStamp != Volatile.Read(ref _bucketStamps[KeyBucket.Of(key)])
            || key.Length > EntryKey.MaximumBytes - NumberBytes
        )
        {
            return;
        }

        // Count the expiration from the time of the request, so that the near copy does not outlive the entry.
        var info = new EntryInfo(
            reply.Version,
            reply.Remaining.ToExpiration(ticket.AskedAt),
            reply.Remaining.ToLastAccess(ticket.AskedAt),
            EntryFlags.None
        );
        Span<byte> numbered = stackalloc byte[key.Length + NumberBytes];
        Number(key, ticket.Generation, ticket.BucketStamp, numbered);
        store.Apply(numbered, info, new ReadOnlySequence<byte>(reply.Value), out _);
    }

    /// <summary>Called before this node reads an entry of which it is the primary. A write of the entry invalidates the ticket.</summary>
    public EntryTicket BeginLocal(ReadOnlySpan<byte> key)
    {
        // Read the generation before the role: if the slot map changes after the role was checked, that generation is invalid.
        var routing = routingManager.Current;
        var generation = LeasesOf(routing).Generation;
        return !_isClosed && (routing.IsAlone || routing.RoleOf(Slot.Of(key)) == SlotRole.Primary)
            ? TicketOf(key, EntryTicket.Here, generation)
            : default;
    }

    /// <summary>
    /// Whether the entry that was read under this ticket is still the current one, at the timestamp <paramref name="now"/>.
    /// </summary>
    public bool IsCurrent(in EntryTicket ticket, long now)
    {
        if (
            _isClosed
            || Volatile.Read(ref _bucketStamps[ticket.Bucket]) != ticket.BucketStamp
            || Volatile.Read(ref _clears) != ticket.Clears
        )
        {
            return false;
        }

        var routing = routingManager.Current;
        if (ticket.Primary == EntryTicket.Here)
        {
            return LeasesOf(routing).Generation == ticket.Generation;
        }

        if (LeaseFrom(routing, ticket.Primary) is not { } lease || lease.At(now) is not { } term || term.Generation != ticket.Generation)
        {
            return false;
        }

        if (now >= term.RenewAt)
        {
            Renew(lease, routing[ticket.Primary], routing, now);
        }

        return true;
    }

    /// <summary>Invalidates the key's near copy and tickets: this node has stored another version, or begins to write one.</summary>
    public void Forget(ReadOnlySpan<byte> key) => Interlocked.Increment(ref _bucketStamps[KeyBucket.Of(key)]);

    public void Clear(in PrefixClear clear)
    {
        store?.Clear(clear);
        Interlocked.Increment(ref _clears);
    }

    public Ack Handle(NodeIdentity from, DropRequest drop)
    {
        // Invalidate the near copies first: recording the number of the drop means that they are gone.
        Interlocked.Increment(ref _bucketStamps[drop.Bucket % KeyBucket.Count]);
        _leases?.Find(from)?.Hear(drop);
        return Ack.Instance;
    }

    /// <summary>Ends the leases that a recall names.</summary>
    public void Recall(NodeIdentity from, RecallRequest recall)
    {
        var routing = routingManager.Current;
        if (recall.Skipped != from)
        {
            LeasesOf(routing)
                .Find(recall.Skipped)
                ?.Block(time.GetTimestamp() + (long)(timeouts.LeaseBan.TotalSeconds * time.TimestampFrequency));
        }
        else if (recall.SlotMapHash == routing.SlotMap.Hash)
        {
            // The sender leads the same slots as before, but other nodes may have led them for a while. If the sender had another slot map,
            // there was no lease until now.
            LeasesOf(routing).Find(from)?.Block(time.GetTimestamp());
        }
        else
        {
            _leases = null;
        }
    }

    /// <summary>Disables near copies and tickets: this node stops, and learns of no more writes.</summary>
    public void Close() => _isClosed = true;

    private EntryTicket TicketOf(ReadOnlySpan<byte> key, ushort primary, uint generation)
    {
        var bucket = KeyBucket.Of(key);
        return new EntryTicket(primary, bucket, generation, Volatile.Read(ref _bucketStamps[bucket]), Volatile.Read(ref _clears));
    }

    private static void Number(ReadOnlySpan<byte> key, uint generation, uint bucketStamp, Span<byte> numbered)
    {
        key.CopyTo(numbered);
        BinaryPrimitives.WriteUInt32LittleEndian(numbered[key.Length..], generation);
        BinaryPrimitives.WriteUInt32LittleEndian(numbered[(key.Length + sizeof(uint))..], bucketStamp);
    }

    private PeerLease? LeaseFrom(RoutingSnapshot routing, ushort owner)
    {
        var leases = LeasesOf(routing);
        return owner < leases.ByOwner.Length && owner != routing.SelfIndex ? leases.ByOwner[owner] : null;
    }

    /// <summary>After a change of the slot map or a pause of this node no earlier lease counts.</summary>
    private Leases LeasesOf(RoutingSnapshot routing)
    {
        if (_leases is { } leases && leases.Epoch == routing.Epoch)
        {
            return leases;
        }

        return _leases = new Leases(
            routing.Epoch,
            NextGeneration(),
            [.. routing.Owners.Select(owner => new PeerLease(owner.Record.Identity, NextGeneration, _longestLife))]
        );
    }

    private uint NextGeneration() => Interlocked.Increment(ref _lastGeneration);

    private void Renew(PeerLease lease, Member primary, RoutingSnapshot routing, long now)
    {
        if (!lease.TryAsk(now))
        {
            return;
        }

        // The request does not belong to the caller: do not pass on its execution context.
        using (ExecutionContext.SuppressFlow())
        {
            _ = RenewAsync(lease, primary, routing);
        }
    }

    private async Task RenewAsync(PeerLease lease, Member primary, RoutingSnapshot routing)
    {
        var sentAt = time.GetTimestamp();
        try
        {
            if (
                agreement.AllowsLeases(routing)
                && await peerClient
                    .SendAsync(primary.Address, new LeaseRequest(routing.SlotMap.Hash), timeouts.Lease, CancellationToken.None)
                    .ConfigureAwait(false)
                    is LeaseReply reply
            )
            {
                lease.Take(
                    reply,
                    sentAt + (_lease / 2),
                    sentAt + (long)(reply.Milliseconds / 1_000.0 * time.TimestampFrequency),
                    time.GetTimestamp()
                );
            }
        }
        finally
        {
            lease.EndAsking(time.GetTimestamp() + (_lease / RetriesPerLease));
        }
    }

    /// <param name="Epoch">The leases are valid only in this routing epoch.</param>
    /// <param name="Generation">The generation of the tickets for entries that this node leads.</param>
    /// <param name="ByOwner">The leases, by the primary's index in the slot map.</param>
    private sealed record Leases(RoutingEpoch Epoch, uint Generation, PeerLease[] ByOwner)
    {
        public PeerLease? Find(NodeIdentity owner) => Array.Find(ByOwner, lease => lease.Owner == owner);
    }
}
