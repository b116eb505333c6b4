using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>A call that is awaited as a task. The awaiter's continuation runs in the <see cref="CompletionQueue"/>.</summary>
internal sealed class PendingRequest(PeerRequest request) : PeerCall
{
    private readonly TaskCompletionSource<PeerReply> _outcome = new();

    public override PeerRequest Request => request;

    public Task<PeerReply> Outcome => _outcome.Task;

    protected override void OnEnded(PeerReply? reply, Exception? error)
    {
        if (error is null)
        {
            _outcome.SetResult(reply!);
        }
        else
        {
            _outcome.SetException(error);
        }
    }
}
