using DistCache.Entries;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// Reads entries for callers that need more than the value. Who keeps something that was made from the value, such as an object, asks <see cref="IsCurrent"/> before each
/// use. That waits for no other node, and is as good as a new read: its answer is as certain,
/// and the owners keep the entry as one that is in use.
/// </summary>
internal sealed class EntryReader(
    RoutingManager routingManager,
    ReadCoordinator reads,
    AccessSync accesses,
    PauseDetector pauseDetector,
    InFlightWrites ownWrites,
    TimeProvider time
)
{
    /// <summary>Reads an entry after the writes of it that this process has begun. Null if there is none.</summary>
    /// <exception cref="OperationCanceledException">The caller cancelled.</exception>
    public ValueTask<ReadEntry?> ReadAfterOwnWritesAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        return ownWrites.EndOf(key.Span) is { } write ? WaitAsync() : ReadAsync(key, cancellationToken);

        async ValueTask<ReadEntry?> WaitAsync()
        {
            await write.WaitAsync(cancellationToken).ConfigureAwait(false);
            return await ReadAsync(key, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Reads an entry from this node's memory, from a near copy or from its owners. Null if there is none.</summary>
    /// <remarks>The ticket refers to <paramref name="key"/>, which must not change while the ticket is in use.</remarks>
    /// <exception cref="OperationCanceledException">The caller cancelled.</exception>
    public async ValueTask<ReadEntry?> ReadAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        var isOwn = reads.CanReadLocally(key.Span, out var slot);
        if (ReadHere(key, slot, isOwn) is var here && (isOwn || here is not null))
        {
            return here;
        }

        var reply = await reads.ReadAsync(key.Span, slot, renew: true, withValue: true, cancellationToken).ConfigureAwait(false);
        return ReadCoordinator.ToArray(reply) is { } value
            ? new ReadEntry(value, reply!.Version, reply.Remaining, TicketOf(key, slot, reply.Version))
            : null;
    }

    /// <summary>The version of the key's tombstone; null if the key has an entry, or if no removal of it is remembered.</summary>
    /// <exception cref="OperationCanceledException">The caller cancelled.</exception>
    public async ValueTask<EntryVersion?> FindRemovalAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        if (reads.CanReadLocally(key.Span, out var slot))
        {
            return reads.ReadLocal(key.Span, [], renew: false, out var info, out _) == LookupOutcome.Tombstone ? info.Version : null;
        }

        var reply = await reads.ReadAsync(key.Span, slot, renew: false, withValue: false, cancellationToken).ConfigureAwait(false);
        EntryVersion? removal = reply?.Outcome == ReadOutcome.Tombstone ? reply.Version : null;
        reply?.Release();
        return removal;
    }

    /// <summary>
    /// Whether the entry that was read under this ticket is still the current one. False if that is not certain: then read it again. Expiration is the caller's part.
    /// True counts as a use of the entry.
    /// </summary>
    /// <param name="ticket">The entry's ticket.</param>
    /// <param name="now">The present timestamp of the node's clock.</param>
    /// <param name="reportedRound">
    /// Kept by the caller beside the ticket, beginning with -1. It spares all uses but the first of a round the hashing of the key.
    /// </param>
    public bool IsCurrent(in EntryTicket ticket, long now, ref long reportedRound)
    {
        if (reads.Near is not { } near || ticket.Generation == 0)
        {
            return false;
        }

        if (ticket.Primary == EntryTicket.Here && !routingManager.Current.IsAlone)
        {
            // After a pause the entry may have changed elsewhere.
            pauseDetector.CheckForPause(now);
        }

        if (!near.IsCurrent(ticket, now))
        {
            return false;
        }

        if (accesses.Round is var round && round != reportedRound)
        {
            reportedRound = round;
            accesses.UsedCopy(ticket.Key.Span, new EntryInfo(ticket.Version, Expiration.None, 0, EntryFlags.None));
        }

        return true;
    }

    /// <summary>Reads this node's own entry, or its near copy of another node's.</summary>
    private ReadEntry? ReadHere(ReadOnlyMemory<byte> key, Slot slot, bool isOwn)
    {
        var ticket = isOwn && reads.Near is { } near ? near.BeginLocal(key.Span) : default;
        byte[] value = [];
        while (true)
        {
            var outcome = isOwn
                ? reads.ReadLocal(key.Span, value, renew: true, out var info, out var length)
                : reads.ReadNear(key.Span, slot, value, out info, out length, out ticket);
            if (outcome != LookupOutcome.TooSmall)
            {
                return outcome == LookupOutcome.Hit
                    ? new ReadEntry(value.AsMemory(0, length), info.Version, RemainingOf(info), Complete(ticket, key, info.Version))
                    : null;
            }

            value = GC.AllocateUninitializedArray<byte>(length);
        }
    }

    /// <summary>The answer is certain to be current only while this node has a copy of it.</summary>
    private EntryTicket TicketOf(ReadOnlyMemory<byte> key, Slot slot, EntryVersion version) =>
        reads.Near is { } near
        && near.Read(key.Span, slot, [], out var info, out _, out var ticket) is not LookupOutcome.Miss
        && info.Version == version
            ? Complete(ticket, key, version)
            : default;

    /// <summary>A ticket that is never current stays the default value.</summary>
    private static EntryTicket Complete(in EntryTicket ticket, ReadOnlyMemory<byte> key, EntryVersion version) =>
        ticket.Generation == 0 ? default : ticket with { Key = key, Version = version };

    private RemainingTime RemainingOf(in EntryInfo info) => info.ToRemaining(time.GetUtcNow().ToUnixTimeMilliseconds());
}

/// <summary>An entry as it was read.</summary>
/// <param name="Value">Its value, in an array of its own.</param>
/// <param name="Version">Its version.</param>
/// <param name="Remaining">How long it lives.</param>
/// <param name="Ticket">For <see cref="EntryReader.IsCurrent"/>.</param>
internal readonly record struct ReadEntry(ReadOnlyMemory<byte> Value, EntryVersion Version, RemainingTime Remaining, EntryTicket Ticket);
