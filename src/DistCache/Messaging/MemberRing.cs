using DistCache.Guarding;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Messaging;

/// <summary>
/// The live members in the order of their names, as a ring. Each member watches its successor, so a silent member is noticed at a cost
/// that does not depend on the size of the cluster. Notices travel the other way, over the very links that are watched. So a notice either
/// reaches a subscriber, or a member between the two finds its successor silent, and sends a notice of its own.
/// </summary>
internal sealed class MemberRing(NodeContext context)
{
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromMilliseconds(500);

    private NodeIdentity? _watched;

    /// <summary>Whether the successor does not answer, or has crashed since the last call. Calls must not overlap.</summary>
    public async Task<bool> IsSuccessorSilentAsync()
    {
        var routing = context.Routing.Current;
        var successor = routing.Others.MinBy(member => PlaceOf(member, routing));

        // Other members may learn of the crash later than this node.
        var isSilent = _watched is { } previous && HasCrashed(previous);
        _watched = successor?.Record.Identity;
        if (!isSilent && successor is not null)
        {
            var request = new LastNumbersRequest(routing.View.Self.Record.Identity, Watches: false);
            var reply = await context
                .PeerClient.SendAsync(successor.Address, request, AnswerTimeout, CancellationToken.None)
                .ConfigureAwait(false);

            // A node of release 0.1 publishes nothing.
            isSilent = reply is not PeerFault { Kind: FaultKind.Unsupported } && (reply as LastNumbersReply)?.Sender != _watched;
        }

        return isSilent;
    }

    /// <summary>Sends a notice to the predecessor, if it is meant for further members.</summary>
    public void PassOn(LossNoticeRequest notice)
    {
        var routing = context.Routing.Current;
        NodeName[] receivers = [.. routing.Others.Select(static member => member.Name).Intersect(notice.Receivers)];
        if (receivers.Length > 0 && notice.Hops > 0)
        {
            var predecessor = routing.Others.MaxBy(member => PlaceOf(member, routing))!;
            var next = notice with { Receivers = receivers, Hops = notice.Hops - 1 };
            context.PeerClient.SendAsync(predecessor.Address, next, AnswerTimeout, CancellationToken.None).AsTask().Forget();
        }
    }

    /// <summary>Orders the other members from this node's successor to its predecessor.</summary>
    private static (bool, NodeName) PlaceOf(Member member, RoutingSnapshot routing) =>
        (member.Name.CompareTo(routing.View.Self.Name) < 0, member.Name);

    private bool HasCrashed(NodeIdentity identity) =>
        context.Routing.Members.Find(identity.Name) is { } member
        && (member.State == MemberState.Dead || member.Record.Identity != identity);
}
