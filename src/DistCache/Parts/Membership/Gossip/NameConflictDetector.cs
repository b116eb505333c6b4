using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// Detects another live process with this node's name. When a record has this node's name and a higher incarnation, this node probes the
/// record's address. If no process with that name responds, the record is from an earlier run of this node, and this node takes a higher
/// incarnation. If such a process responds, this node gives up its name and leaves the cluster. Exception: if both advertise the same
/// address and this node is named after it, this node takes another name and stays a member.
/// <para>
/// A joining node cannot take a member's name in this way. A node that has met no other member yet first checks whether its name is free,
/// and does not join while another node responds under that name (<see cref="FindNamesake"/>).
/// </para>
/// </summary>
internal sealed class NameConflictDetector(MemberTable memberTable, SwimTiming timing, SwimActions actions, bool isNamedByAddress)
{
    private MemberRecord? _asked;

    /// <summary>Another process has the name, so this node works alone.</summary>
    public bool IsNameLost { get; private set; }

    /// <summary>
    /// Finds the live member at another address that has this node's name, if this node has met no member yet. Returns null if this node is
    /// named after its address, because a node with the same name then has the same address.
    /// </summary>
    /// <param name="records">The members of the cluster that this node is about to join.</param>
    public MemberRecord? FindNamesake(IReadOnlyList<MemberRecord> records) =>
        isNamedByAddress || memberTable.HasMet
            ? null
            : records.FirstOrDefault(record =>
                record.Identity.Name == memberTable.Self.Name
                && record.Address != memberTable.Self.Record.Address
                && record.State is not (MemberState.Dead or MemberState.Left)
            );

    /// <summary>
    /// Handles a probe for <paramref name="target"/> that arrived at this node's address. If the target is this node's name with a higher
    /// incarnation, that incarnation can only be an earlier run of this node.
    /// </summary>
    public void Addressed(NodeIdentity target, SwimTime now)
    {
        if (target.Incarnation > now.Clock + SwimTiming.MaximumIncarnationLead)
        {
            actions.Rejections.Add(RecordRejection.IncarnationTooFarAhead);
            return;
        }

        if (target.Name == memberTable.Self.Name && target.Incarnation > memberTable.Self.Record.Identity.Incarnation)
        {
            memberTable.RefuteWithHigherIncarnation(target.Incarnation, now.Elapsed);
        }
    }

    /// <summary>Probes the process that has this node's name and a higher incarnation, unless such a probe is running.</summary>
    public void Check(SwimTime now)
    {
        if (memberTable.Namesake is { } namesake && _asked is null)
        {
            Ask(namesake, now);
        }
    }

    /// <summary>
    /// Checks whether another node responds at the address that this node advertises. Called while no message has arrived there.
    /// </summary>
    public void CheckOwnAddress(SwimTime now)
    {
        if (_asked is null)
        {
            Ask(memberTable.Self.Record, now);
        }
    }

    public void Replied(PeerReply reply, SwimTime now)
    {
        var namesake = _asked;
        _asked = null;
        if (namesake is null || namesake.Identity.Incarnation < memberTable.Self.Record.Identity.Incarnation)
        {
            return;
        }

        var self = memberTable.Self.Record;
        var isThere = Prober.IsAnswerOf(namesake.Identity, reply);
        if (
            isThere
            && namesake.Address == self.Address
            && isNamedByAddress
            && NodeName.TryParse($"{self.Address}/{self.Identity.Incarnation}", out var name)
        )
        {
            memberTable.YieldName(name, now.Elapsed);
        }
        else if (isThere && !IsWeaker(namesake))
        {
            IsNameLost = true;
            actions.NameLostTo = namesake.Address;
            memberTable.Abandon();
        }
        else if (namesake.Identity != self.Identity || namesake.Address != self.Address)
        {
            memberTable.RefuteWithHigherIncarnation(namesake.Identity.Incarnation, now.Elapsed);
        }
    }

    private void Ask(MemberRecord namesake, SwimTime now)
    {
        _asked = namesake;
        IReadOnlyList<MemberRecord> records = [memberTable.Tell(memberTable.Self, now.Elapsed)];
        actions.Sends.Add(
            new SwimRequest(SendKind.NameCheck, namesake.Address, new ProbeRequest(namesake.Identity, records), 2 * timing.ProbeTimeout)
        );
    }

    /// <summary>If two processes started in the same millisecond, the one with the higher address keeps the name.</summary>
    private bool IsWeaker(MemberRecord namesake) =>
        namesake.Identity.Incarnation == memberTable.Self.Record.Identity.Incarnation
        && string.CompareOrdinal(namesake.Address.ToString(), memberTable.Self.Record.Address.ToString()) < 0;
}
