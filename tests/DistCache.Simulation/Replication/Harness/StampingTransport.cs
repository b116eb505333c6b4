using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Simulation.Replication;

/// <summary>A request with its sender's clock, as every message on the wire carries it.</summary>
internal sealed record StampedRequest(PeerRequest Request, ulong Clock, HybridClock Sender) : PeerRequest
{
    /// <summary>Each side tells its clock before the first request, and either refuses the other's if it is too far ahead.</summary>
    public bool IsRefused(HybridClock receiver) =>
        !receiver.TryMerge(Clock) || (receiver.Current > Sender.Current && Sender.IsTooFarAhead(receiver.Current));

    public override PeerChannel Channel => Request.Channel;

    public override TimeSpan ExtraTime => Request.ExtraTime;
}

internal sealed record StampedReply(PeerReply Reply, ulong Clock) : PeerReply;

/// <summary>
/// Does what the wire does besides carrying: sends clocks along, and copies the bytes of a request when it is sent, so that a message
/// which arrives late or twice still says what it said.
/// </summary>
internal sealed class StampingTransport(IPeerTransport inner, HybridClock clock) : IPeerTransport
{
    public static readonly PeerFault WrongClock = new(FaultKind.Refused, "A clock too far ahead.");

    public event Action<PeerAddress>? Broken
    {
        add => inner.Broken += value;
        remove => inner.Broken -= value;
    }

    public PeerFeatures? FeaturesOf(PeerAddress address) => inner.FeaturesOf(address);

    public async ValueTask<PeerReply> SendAsync(PeerAddress to, PeerRequest request, TimeSpan timeout, CancellationToken cancellationToken)
    {
        var reply = await inner
            .SendAsync(to, new StampedRequest(Copy(request), clock.Current, clock), timeout, cancellationToken)
            .ConfigureAwait(false);
        if (reply is StampedReply stamped)
        {
            return clock.TryMerge(stamped.Clock) ? stamped.Reply : WrongClock;
        }

        return reply;
    }

    private static PeerRequest Copy(PeerRequest request) =>
        request switch
        {
            ReadRequest read => read with { Key = read.Key.ToArray() },
            WriteRequest write => write with { Key = write.Key.ToArray(), Value = write.Value.ToArray() },
            ReplicateRequest { Entry: { } entry } replicate => replicate with
            {
                Entry = entry with { Key = entry.Key.ToArray(), Value = entry.Value.ToArray() },
            },
            IncrementRequest increment => increment with { Key = increment.Key.ToArray() },
            CompareAndSetRequest set => set with { Key = set.Key.ToArray(), Value = set.Value.ToArray(), Patch = null },
            PatchRequest patch => new PatchRequest((CompareAndSetRequest)Copy(patch.Change), patch.Patch.Copy(), patch.Length),
            PatchCopyRequest patch => new PatchCopyRequest((ChangeCopyRequest)Copy(patch.Copy), patch.Patch.Copy(), patch.Length),
            ChangeCopyRequest { Entry: { } entry } copy => copy with
            {
                Entry = entry with { Key = entry.Key.ToArray(), Value = entry.Value.ToArray() },
            },
            CommitRequest commit => commit with { Parts = [.. commit.Parts.Select(static part => part with { Value = Copy(part.Value) })] },
            CommitCopyRequest all => new CommitCopyRequest([
                .. all.Copies.Select(static copy => copy with { Key = copy.Key.ToArray(), Value = Copy(copy.Value) }),
            ]),
            _ => request,
        };

    private static CommitValue Copy(CommitValue value) =>
        new(value.Patch is null ? value.Bytes.ToArray() : default, value.Length, value.Patch?.Copy());
}
