using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// Merges the member records of a message. Limits their number, and ignores what a dead member reports about other members.
/// </summary>
internal sealed class RecordMerger(
    MemberTable memberTable,
    MergeRules mergeRules,
    GossipMessageBuilder messageBuilder,
    NameConflictDetector nameConflicts,
    SwimActions actions
)
{
    /// <summary>
    /// The maximum number of records in a full exchange: twice what a node stores, because a newer release may store more.
    /// </summary>
    public const int MaximumExchangeRecords = 2 * SwimTiming.MaximumMembers;

    private NodeIdentity? _askedAs;
    private PeerAddress? _askedAgain;

    /// <summary>
    /// A member knew only an earlier incarnation of this node and is being asked again. This happens at most once for each incarnation.
    /// </summary>
    public bool IsAskingAgain => _askedAgain is not null;

    /// <summary>Merges the updates of a gossip message or a probe. Returns a fault if there are too many.</summary>
    public PeerFault? Merge(IReadOnlyList<MemberRecord> updates, NodeIdentity from, SwimTime now)
    {
        if (updates.Count > GossipMessageBuilder.MaximumRecords)
        {
            return TooMany(updates, GossipMessageBuilder.MaximumRecords);
        }

        Apply(updates, from, now);
        return null;
    }

    /// <summary>
    /// Merges the records of a full exchange. If this node has no slot map yet, it also adopts the set of members that the other node's
    /// slot map includes, so that both nodes build the same slot map.
    /// </summary>
    public PeerFault? MergeExchange(IReadOnlyList<MemberRecord> members, NodeIdentity from, SwimTime now)
    {
        if (members.Count > MaximumExchangeRecords)
        {
            return TooMany(members, MaximumExchangeRecords);
        }

        var isNew = !memberTable.Entries.Any(entry => entry.IsSettled);
        Apply(members, from, now);

        // Do not adopt a client's timers: they are copied from other nodes and count from the client's startup. Each new client would
        // restart the settle window of a cold start.
        var isSecondHand = memberTable.Settling.HasAdopted && memberTable.Find(from.Name) is { IsClient: true };
        if (isNew && !isSecondHand && memberTable.LiveOthers.Any())
        {
            AdoptSettled(members, from, now.Elapsed);
        }

        return null;
    }

    /// <summary>Merges the records of a reply. The first record is the sender's own.</summary>
    /// <param name="reply">The reply.</param>
    /// <param name="now">The current time.</param>
    /// <param name="sent">The request; null if this node sent it as the helper of an indirect probe.</param>
    public void MergeReply(PeerReply reply, SwimTime now, SwimRequest? sent = null)
    {
        if (sent is { Kind: SendKind.Exchange } && sent.To == _askedAgain)
        {
            _askedAgain = null;
        }

        if (RecordsOf(reply) is not [var speaker, ..] records)
        {
            return;
        }

        if (
            speaker.Address == sent?.To
            && memberTable.Find(speaker.Identity.Name) is { } member
            && member.Record.Address == speaker.Address
        )
        {
            Reachability.Answered(member);
        }

        if (reply is ExchangeReply)
        {
            MergeExchange(records, speaker.Identity, now);
        }
        else
        {
            Merge(records, speaker.Identity, now);
        }

        if (sent is not null && RecordsOf(sent.Request) is [var told, ..] && records.Any(record => IsDeadBefore(record, told)))
        {
            memberTable.Reachability.NotBelieved(now.Elapsed);
        }
    }

    /// <summary>The records of a message. The first is the sender's own.</summary>
    public static IReadOnlyList<MemberRecord> RecordsOf(object message) =>
        message switch
        {
            ProbeRequest probe => probe.Updates,
            IndirectProbeRequest probe => probe.Updates,
            GossipRequest gossip => gossip.Updates,
            ExchangeRequest exchange => exchange.Members,
            ProbeReply probe => probe.Updates,
            IndirectProbeReply probe => probe.Updates,
            ExchangeReply exchange => exchange.Members,
            _ => [],
        };

    /// <summary>
    /// True if the record reports this node as dead, although its sender merged this node's newer record before it replied.
    /// </summary>
    private static bool IsDeadBefore(MemberRecord record, MemberRecord told) =>
        record.State == MemberState.Dead && record.Identity.Name == told.Identity.Name && MergeRules.CompareIncarnations(record, told) < 0;

    /// <summary>
    /// Always merges what a member reports about itself and about this node. Its records of other members count only if this node considers
    /// the sender alive: a member that was partitioned declared the others dead, and its records are outdated until it has refuted its own
    /// death.
    /// </summary>
    private void Apply(IReadOnlyList<MemberRecord> records, NodeIdentity from, SwimTime now)
    {
        if (from.Name == memberTable.Self.Name && records is [var twin, ..] && twin.Address == memberTable.Self.Record.Address)
        {
            // A node does not send messages to itself, so another node has the same private address in a different network. The two cannot
            // be members of one cluster.
            memberTable.Reachability.Report(memberTable.Self, memberTable.Self);
            return;
        }

        foreach (var record in records.Where(record => IsOfEither(record, from)))
        {
            mergeRules.Apply(record, from.Name, now);
        }

        if (memberTable.Find(from.Name)?.State is not (MemberState.Dead or MemberState.Left))
        {
            foreach (var record in records.Where(record => !IsOfEither(record, from)))
            {
                mergeRules.Apply(record, from.Name, now);
            }
        }

        // Take the sender's name from its own record, which is the first: a connection keeps the name that the node had when it was opened.
        if (records is [var own, ..] && own.Identity.Name != memberTable.Self.Name && memberTable.Find(own.Identity.Name) is { } speaker)
        {
            memberTable.Reachability.Speaks(speaker, now.Elapsed);
        }

        nameConflicts.Check(now);
    }

    private bool IsOfEither(MemberRecord record, NodeIdentity from) =>
        record.Identity.Name == from.Name || record.Identity.Name == memberTable.Self.Name;

    /// <summary>
    /// Adopts the sender's debounce timers for members that both nodes consider alive, and for dead members that still own slots in the
    /// sender's slot map. If the sender knows an earlier incarnation of this node, nothing is adopted yet: this node asks again after the
    /// sender has merged the new incarnation.
    /// </summary>
    private void AdoptSettled(IReadOnlyList<MemberRecord> records, NodeIdentity from, long now)
    {
        if (records.Any(record => record.Identity.Name == memberTable.Self.Name && record.Identity != memberTable.Self.Record.Identity))
        {
            if (_askedAs != memberTable.Self.Record.Identity && memberTable.Find(from.Name) is { } sender)
            {
                _askedAgain = sender.Record.Address;
                actions.Sends.Add(messageBuilder.ExchangeWith(sender.Record.Address, now));
            }

            _askedAs = memberTable.Self.Record.Identity;
            return;
        }

        var told = new List<(MemberEntry, MemberRecord)>();
        foreach (
            var record in records.Where(static record => record.State is MemberState.Alive or MemberState.Suspect || record.IsDeadInPlace)
        )
        {
            if (
                memberTable.Find(record.Identity.Name)
                    is { IsClient: false, State: MemberState.Alive or MemberState.Suspect or MemberState.Dead } entry
                && (entry.State != MemberState.Dead || record.IsDeadInPlace)
            )
            {
                told.Add((entry, record));
            }
        }

        memberTable.Settling.Adopt(memberTable.Self, told, now);
        actions.IsViewStale = true;
    }

    private PeerFault TooMany(IReadOnlyList<MemberRecord> records, int maximum)
    {
        actions.Rejections.Add(RecordRejection.TooManyRecords);
        return new PeerFault(FaultKind.Unsupported, $"The message has {records.Count} member records; at most {maximum} are allowed.");
    }
}
