using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Hosting;

/// <summary>Reaches the cluster through the node of this process.</summary>
internal sealed class MemberLink(RoutingManager routingManager, IPeerTransport transport, IPeerHandler self) : AdminLink
{
    public override Task<MemberList> ListAsync(CancellationToken cancellationToken)
    {
        var routing = routingManager.Current;
        return Task.FromResult(new MemberList(routing.View.Members, routing.LacksServers ? null : routing.SlotMap, []));
    }

    public override bool IsSelf(Member member) => routingManager.Current.IsSelf(member);

    public override ValueTask<PeerReply> SendAsync(
        Member member,
        PeerRequest request,
        TimeSpan timeout,
        CancellationToken cancellationToken
    ) =>
        IsSelf(member)
            ? self.HandleAsync(member.Record.Identity, request, cancellationToken)
            : transport.SendAsync(member.Address, request, timeout, cancellationToken);
}
