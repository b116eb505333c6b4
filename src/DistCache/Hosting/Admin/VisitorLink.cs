using DistCache.Membership;
using DistCache.Partitioning;
using DistCache.Protocol;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Hosting;

/// <summary>
/// Reaches a cluster without joining it. An empty exchange returns a seed's members and announces nobody. All seeds are asked, so that the
/// list has both sides of a cluster that has split.
/// </summary>
internal sealed class VisitorLink(IEnumerable<string> seeds, IPeerTransport transport) : AdminLink
{
    /// <summary>A range of seeds can have a hundred closed ports.</summary>
    private const int FaultsShown = 3;

    public override async Task<MemberList> ListAsync(CancellationToken cancellationToken)
    {
        var source = CombinedSeedSource.Parse(seeds, NullLogger.Instance);
        var addresses = (await source.ResolveAsync(cancellationToken).ConfigureAwait(false)).Addresses.ToArray();
        var asked = addresses.Select(seed => transport.SendAsync(seed, new ExchangeRequest([]), ReplyTimeout, cancellationToken).AsTask());
        var replies = await Task.WhenAll(asked).ConfigureAwait(false);
        var refusals = Faults(static kind => kind == FaultKind.Refused);
        if (WithOwners(Merge(replies.OfType<ExchangeReply>())) is not [_, ..] members)
        {
            var reasons =
                addresses.Length == 0
                    ? $"No address was found for {string.Join(", ", seeds.Select(CombinedSeedSource.WithoutSecrets))}."
                    : string.Join(' ', refusals.Union(Faults(static _ => true)).Take(FaultsShown));
            throw new DistCacheUnavailableException($"No seed has answered. {reasons}");
        }

        return new MemberList(members, BuildSlotMap(Array.FindAll(members, static member => member.IsSettled)), refusals);

        string[] Faults(Func<FaultKind, bool> counts) =>
            [
                .. addresses
                    .Zip(replies, (seed, reply) =>
                        reply is PeerFault fault && counts(fault.Kind) ? $"{seed}: {fault.Reason.TrimEnd('.')}." : null
                    )
                    .OfType<string>(),
            ];
    }

    public override bool IsSelf(Member member) => false;

    public override ValueTask<PeerReply> SendAsync(
        Member member,
        PeerRequest request,
        TimeSpan timeout,
        CancellationToken cancellationToken
    ) => transport.SendAsync(member.Address, request, timeout, cancellationToken);

    /// <summary>A member that is alive for any seed counts as alive, and is asked. Each side of a split takes the other for dead.</summary>
    private static Member[] Merge(IEnumerable<ExchangeReply> replies) =>
        [
            .. replies
                .SelectMany(static reply => reply.Members)
                .OrderByDescending(static record =>
                    (record.Identity.Incarnation, record.Refutation, record.State != MemberState.Dead, record.State)
                )
                .DistinctBy(static record => record.Identity.Name)
                .Select(static record => new Member(record, OwnsSlots(record)))
                .OrderBy(static member => member.Name),
        ];

    /// <summary>Servers that have started together all own slots, as in <see cref="MembershipDebouncer.SettledNames"/>.</summary>
    private static Member[] WithOwners(Member[] members) =>
        Array.Exists(members, static member => member is { IsSettled: true, IsLive: true })
            ? members
            : Array.ConvertAll(members, static member =>
                member with
                {
                    IsSettled = member is { Record.IsClient: false, State: MemberState.Alive or MemberState.Suspect },
                }
            );

    private static bool OwnsSlots(MemberRecord record) =>
        !record.IsClient
        && record is { State: MemberState.Alive or MemberState.Suspect, UnsettledMilliseconds: 0 } or { IsDeadInPlace: true };

    private static SlotMap? BuildSlotMap(Member[] owners) =>
        owners.Length == 0
            ? null
            : SlotMap.Build(
                [.. owners.Select(static owner => new RingNode(owner.Name, owner.Record.Zone))],
                owners.Max(static owner => owner.Record.ReplicaCount)
            );
}
