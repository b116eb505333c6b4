using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Near;

/// <summary>
/// A write of this node under a lease from the key's primary. The writer looks after its own near copy, which saves the primary a round
/// trip, and the writer its next read.
/// <list type="number">
/// <item>When the write is sent, the near copy is invalidated, so that the process reads its own write.</item>
/// <item>When the primary has answered, the near copy is invalidated again, since a read may have overtaken the write.</item>
/// <item>If there was a near copy, and nothing else has invalidated the bucket meanwhile, the written value is the new near copy.</item>
/// <item>If the primary does not answer, the write may arrive at any time, so the lease ends. Under a later lease the primary sends a drop
/// for that write as for any other.</item>
/// </list>
/// </summary>
/// <param name="nearCopies">This node's near copies.</param>
/// <param name="leases">This node's leases.</param>
/// <param name="replaced">The ticket of the near copy that the write replaces; default if there is none.</param>
internal sealed class NearCopyWrite(NearCopies nearCopies, HeldLeases leases, NearTicket replaced)
{
    private volatile bool _isSent;

    /// <summary>Called after the write was sent and the near copy invalidated. The answer may have come already.</summary>
    public void MarkSent() => _isSent = true;

    /// <summary>Called with the primary's reply, before the write is acknowledged.</summary>
    public void End(NodeIdentity primary, ReplicateRequest request, PeerReply reply)
    {
        var (entry, wasSent) = (request.Entry, _isSent);
        var stamp = nearCopies.Forget(entry.Key.Span);
        if (reply is not ReplicateReply stored)
        {
            leases.Abandon(primary);
            return;
        }

        var isUndisturbed = wasSent && stamp == replaced.BucketStamp + 2;
        var isCurrent =
            stored.Outcome == ReplicateOutcome.Applied && stored.Held == entry.Version && stored.SlotMapHash == request.SlotMapHash;
        if (!isUndisturbed || !isCurrent || entry.Flags != EntryFlags.None)
        {
            return;
        }

        try
        {
            nearCopies.Keep(replaced with { BucketStamp = stamp }, entry.Key.Span, entry.Version, entry.Remaining, entry.Value);
        }
        catch (ObjectDisposedException)
        {
            // The application has disposed the cache meanwhile. The write must still end.
        }
    }
}
