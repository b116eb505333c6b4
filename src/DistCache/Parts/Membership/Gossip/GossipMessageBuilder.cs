using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// Builds the member records of a message: the sender's own record, the receiver's record if it has to refute something, then the updates
/// that were sent least often. An update is dropped after <see cref="SwimTiming.RetransmitLimit"/> gossip messages to random members.
/// Updates on probes are extra and do not count: when many members die at once, a storm of probes would use up the limit on a few
/// receivers.
/// </summary>
internal sealed class GossipMessageBuilder(MemberTable memberTable, SwimTiming timing)
{
    public const int MaximumRecords = 64;

    /// <summary>
    /// Failed sends do not count towards the retransmit limit. This factor limits all attempts, so that an update ends even if no member
    /// can be reached.
    /// </summary>
    private const int MaximumAttemptsFactor = 4;

    /// <summary>Gossip is sent only while there are updates.</summary>
    public bool HasNews => memberTable.Entries.Any(static entry => entry.Broadcast is not null);

    /// <summary>The records of a probe or a reply.</summary>
    /// <param name="to">The receiver, with the incarnation by which it knows itself.</param>
    /// <param name="now">Elapsed milliseconds.</param>
    public IReadOnlyList<MemberRecord> Compose(NodeIdentity to, long now) => Compose(to, now, out _);

    /// <summary>Builds a gossip message. Its updates count as sent, unless the request fails and <c>GiveBack</c> is called.</summary>
    public SwimRequest GossipTo(MemberEntry to, long now)
    {
        var records = Compose(to.Record.Identity, now, out var told);
        var limit = SwimTiming.RetransmitLimit(memberTable.LiveCount);
        foreach (var broadcast in told)
        {
            broadcast.Attempts++;
            broadcast.Told++;
            if (broadcast.Told >= limit || broadcast.Attempts >= limit * MaximumAttemptsFactor)
            {
                broadcast.Entry.Broadcast = null;
            }
        }

        return new SwimRequest(SendKind.Gossip, to.Record.Address, new GossipRequest(records), timing.ProbeInterval, told);
    }

    /// <summary>Queues the updates of a failed message again, unless newer updates have replaced them.</summary>
    public void GiveBack(IReadOnlyList<Broadcast> told)
    {
        foreach (
            var broadcast in told.Where(broadcast =>
                broadcast.Attempts < SwimTiming.RetransmitLimit(memberTable.LiveCount) * MaximumAttemptsFactor
            )
        )
        {
            broadcast.Told--;
            broadcast.Entry.Broadcast ??= broadcast;
        }
    }

    /// <summary>The records of all members, this node's first.</summary>
    public IReadOnlyList<MemberRecord> ComposeAll(long now) =>
        [
            .. memberTable
                .Entries.Where(entry => entry != memberTable.Self)
                .Prepend(memberTable.Self)
                .Select(entry => memberTable.Tell(entry, now)),
        ];

    /// <summary>A full exchange (push/pull).</summary>
    public SwimRequest ExchangeWith(PeerAddress address, long now) =>
        new(SendKind.Exchange, address, new ExchangeRequest(ComposeAll(now)), 2 * timing.ProbeInterval);

    private List<MemberRecord> Compose(NodeIdentity to, long now, out Broadcast[] told)
    {
        List<MemberRecord> records = [memberTable.Tell(memberTable.Self, now)];

        // The receiver gets its own record if that may be new to it, because only the receiver can refute it.
        var receiver = memberTable.Find(to.Name);
        if (receiver is not null && IsNews(receiver, to.Incarnation, now))
        {
            records.Add(memberTable.Tell(receiver, now));
        }

        var updates = memberTable
            .Entries.Where(entry => entry.Broadcast is not null && entry != receiver)
            .Select(static entry => entry.Broadcast!);
        told = [.. updates.OrderBy(static update => update.Told).Take(MaximumRecords - records.Count)];
        records.AddRange(
            told.Where(update => update.Entry != memberTable.Self)
                .Select(update => memberTable.Settling.Tell(update.Record, update.Entry, now))
        );
        return records;
    }

    /// <summary>
    /// True if the receiver is suspected or declared dead, is known with a higher incarnation, or is in a quarantine that it may not know
    /// of.
    /// </summary>
    private static bool IsNews(MemberEntry receiver, long heardAs, long now) =>
        receiver.State != MemberState.Alive || receiver.Record.Identity.Incarnation > heardAs || receiver.QuarantinedUntil > now;
}

/// <summary>An update about a member, and how often it was sent.</summary>
internal sealed record Broadcast(MemberEntry Entry, MemberRecord Record)
{
    public int Attempts { get; set; }

    /// <summary>The attempts that have not failed.</summary>
    public int Told { get; set; }
}
