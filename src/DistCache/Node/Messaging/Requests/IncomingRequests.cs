using System.Collections.Concurrent;
using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Messaging;

/// <summary>The requests that this node has received and not finished. <see cref="OutgoingRequests"/> describes the protocol.</summary>
internal sealed class IncomingRequests(EnvelopeSender sender, TimeProvider time)
{
    private readonly ConcurrentDictionary<(NodeIdentity Requester, long Number), IncomingRequest> _open = new();

    public int Count => _open.Count;

    public IncomingRequest Open(NodeIdentity requester, long number, int subscribers)
    {
        var request = new IncomingRequest(requester, number, subscribers, sender, time, forget: () =>
            _open.TryRemove((requester, number), out _)
        );
        _open[(requester, number)] = request;
        request.Remind();
        return request;
    }

    /// <summary>A reminder never overtakes its request. So if the request is unknown here, it is lost, or it has ended.</summary>
    public void Remind(NodeIdentity requester, long number)
    {
        if (_open.TryGetValue((requester, number), out var request))
        {
            request.Remind();
        }
        else
        {
            sender.PostAsync(requester, new Envelope(EnvelopeKind.Dropped, number, default, default)).Forget();
        }
    }

    public void Cancel(NodeIdentity requester, long number) => _open.GetValueOrDefault((requester, number))?.Abandon();

    /// <summary>The node stops, so the requesters need not wait until it has left.</summary>
    public void Stop()
    {
        foreach (var request in _open.Values)
        {
            request.GiveUp();
        }
    }
}
