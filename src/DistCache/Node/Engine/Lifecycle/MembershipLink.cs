using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Engine;

/// <summary>
/// Connects the engine to the membership, which exists only from the start of the node on: it needs the address of the open port. Passes
/// each view to the routing.
/// </summary>
internal sealed class MembershipLink(RoutingManager routingManager, TimeProvider time) : IPeerHandler
{
    private static readonly PeerFault Starting = new(FaultKind.Failed, "This node is starting.");

    private volatile IMembership? _membership;
    private volatile MembershipView? _followed;
    private TaskCompletionSource _nextView = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Null before startup, and always in standalone mode.</summary>
    public IMembership? Current => _membership;

    public bool IsRejected => _membership is { IsRejected: true };

    /// <summary>This node's name and present incarnation.</summary>
    public NodeIdentity Identity => (_membership?.View ?? routingManager.Current.View).Self.Record.Identity;

    /// <summary>Follows the views of a membership, and then lets it answer other nodes.</summary>
    /// <param name="membership">The membership, which has not joined yet.</param>
    /// <param name="beforeRequests">Runs when the routing has the first view, and before other nodes can cause a second one.</param>
    public void Attach(IMembership membership, Action beforeRequests)
    {
        membership.ViewChanged += Follow;
        Follow(membership.View);
        beforeRequests();
        _membership = membership;
    }

    /// <summary>Stops the membership.</summary>
    public async Task DetachAsync()
    {
        await _membership!.DisposeAsync().ConfigureAwait(false);
        _membership.ViewChanged -= Follow;
    }

    /// <summary>
    /// Waits until the routing has the latest view. Without this:
    /// <list type="number">
    /// <item>thread A learns of a member and starts to build a new slot map;</item>
    /// <item>thread B notices that the node has joined;</item>
    /// <item>a first read comes before A has finished. This node still considers itself the whole cluster and returns a miss.</item>
    /// </list>
    /// </summary>
    public async Task CatchUpAsync(CancellationToken cancellationToken)
    {
        while (Volatile.Read(ref _nextView) is var next && !ReferenceEquals(_followed, _membership!.View))
        {
            await time.Rejoin(next.Task).WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Any other reply of a held-back node would count as a sign of life of the member that had its address.</summary>
    public PeerFault? IsNotHeldBack(NodeIdentity _) => _membership?.Trial?.Problem is null ? null : Starting;

    public void ResetAndRejoin() => _membership?.ResetAndRejoin();

    public ValueTask ExchangeAsync(PeerAddress peer, CancellationToken cancellationToken) =>
        _membership?.ExchangeAsync(peer, cancellationToken) ?? default;

    /// <inheritdoc/>
    public ValueTask<PeerReply> HandleAsync(NodeIdentity from, PeerRequest request, CancellationToken cancellationToken) =>
        _membership?.HandleAsync(from, request, cancellationToken) ?? new(Starting);

    private void Follow(MembershipView view)
    {
        try
        {
            routingManager.Update(view);
        }
        finally
        {
            _followed = view;
            Interlocked.Exchange(ref _nextView, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
        }
    }
}
