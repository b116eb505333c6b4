using System.Collections.Concurrent;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Messaging;

/// <summary>
/// Accepts each sender's batches in the order of their numbers. A batch can only be overtaken after its sender has given up on it:
/// <list type="number">
/// <item>The receiver is paused, and a large batch on the bulk connection times out.</item>
/// <item>The sender goes on with a small batch on the data connection.</item>
/// <item>The receiver continues, and reads the small batch first. It drops the large batch, which counts as lost.</item>
/// </list>
/// </summary>
/// <param name="routingManager">Has the members.</param>
/// <param name="accept">Takes an envelope, whose memory is valid during the call. Returns false if it finds no subscriber.</param>
internal sealed class BatchOrder(RoutingManager routingManager, Func<NodeIdentity, Envelope, bool> accept)
{
    /// <summary>Beyond this number, senders that are not even remembered as dead are forgotten.</summary>
    private const int RememberedSenders = 1_024;

    private readonly ConcurrentDictionary<NodeIdentity, Sender> _senders = new();

    public EnvelopesReply Handle(EnvelopesRequest batch)
    {
        var sender = _senders.TryGetValue(batch.Sender, out var known) ? known : Add(batch.Sender);
        lock (sender.Lock)
        {
            if (batch.Number <= sender.LastNumber || batch.To != routingManager.Current.View.Self.Name)
            {
                return EnvelopesReply.Refused;
            }

            sender.LastNumber = batch.Number;
            List<int>? unheard = null;
            for (var i = 0; i < batch.Envelopes.Count; i++)
            {
                if (!accept(batch.Sender, batch.Envelopes[i]))
                {
                    (unheard ??= []).Add(i);
                }
            }

            return unheard is null ? EnvelopesReply.Accepted : new EnvelopesReply(IsAccepted: true, unheard);
        }
    }

    private Sender Add(NodeIdentity identity)
    {
        if (_senders.Count >= RememberedSenders)
        {
            var routing = routingManager.Current;
            foreach (var gone in _senders.Where(sender => !routing.Knows(sender.Key)))
            {
                _senders.TryRemove(gone);
            }
        }

        return _senders.GetOrAdd(identity, new Sender());
    }

    private sealed class Sender
    {
        public Lock Lock { get; } = new();

        public long LastNumber { get; set; }
    }
}
