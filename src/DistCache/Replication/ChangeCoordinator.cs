using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// Sends a change of a caller on this node to the node that leads the key: the first owner in ring order that is likely to answer. Asks the next one only if the change
/// was certainly not made. After silence or a lost connection that is unknown, and a second increment would count.
/// </summary>
internal sealed class ChangeCoordinator(
    RoutingManager ownership, ChangeLeader leader, WriteCoordinator writes, RunningWrites running, PeerClient calls, HybridClock clock, TimeProvider time, ReplicationOptions options)
{
    /// <summary>The first member that is known not to support changes; null if there is none.</summary>
    public Member? FindReleased()
    {
        var routing = ownership.Current;
        return calls.AllUnderstand(PeerFeatures.Changes, routing)
            ? null
            : routing.LiveMembers.FirstOrDefault(member => !routing.IsSelf(member) && calls.FeaturesOf(member)?.HasFlag(PeerFeatures.Changes) == false);
    }

    /// <summary>Makes a change. If the caller cancels, it may still be made.</summary>
    /// <exception cref="OperationCanceledException">The caller cancelled.</exception>
    public async Task<ChangeReply> ChangeAsync(ChangeRequest request, CancellationToken cancellationToken)
    {
        running.Begin();
        var outcome = ChangeOutcome.Unknown;
        writes.Near?.Forget(request.Key.Span);
        try
        {
            var reply = running.IsClosed ? new ChangeReply(ChangeOutcome.Refused, 0)
                : FindReleased() is not null ? new ChangeReply(ChangeOutcome.NotUpgraded, 0)
                : await AskLeaderAsync(request, cancellationToken).ConfigureAwait(false);
            outcome = reply.Outcome;
            return reply;
        }
        finally
        {
            if (outcome is ChangeOutcome.Changed or ChangeOutcome.Unknown)
            {
                writes.ReportWritten(request.Key.Span, outcome == ChangeOutcome.Changed);
            }

            running.End();
        }
    }

    private async ValueTask<ChangeReply> AskLeaderAsync(ChangeRequest request, CancellationToken cancellationToken)
    {
        var startedAt = time.GetTimestamp();
        var search = new CoordinatorSelector(Slot.Of(request.Key.Span), calls, time, mayGuess: false);
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var routing = ownership.Current;
            var left = options.Timeout - time.GetElapsedTime(startedAt);
            var target = left > TimeSpan.Zero ? search.Find(routing) : null;
            if (target is null && await search.TryRestAsync(left, valueLength: 0, cancellationToken).ConfigureAwait(false))
            {
                continue;
            }

            if (target is null)
            {
                return new ChangeReply(ChangeOutcome.Refused, routing.Table.Hash);
            }

            var reply = await AskAsync(target, routing, request with { SlotMapHash = routing.Table.Hash, Id = new EntryVersion(clock.Next(), routing.Origin) }, left, cancellationToken).ConfigureAwait(false);
            switch (reply)
            {
                case ChangeReply { Outcome: ChangeOutcome.NotMine or ChangeOutcome.Refused } refusal:
                    // It has another slot map, or lacks an answer of another member. Both may change in a moment.
                    search.Refuses(target, routing, refusal.SlotMapHash);
                    break;
                case ChangeReply answer:
                    return answer;
                case PeerFault { Kind: FaultKind.Unsupported }:
                    return new ChangeReply(ChangeOutcome.NotUpgraded, routing.Table.Hash);
                case PeerFault { Kind: FaultKind.NotListening or FaultKind.Refused or FaultKind.Self }:
                    search.GiveUp(target, reply);
                    break;
                default:
                    return new ChangeReply(ChangeOutcome.Unknown, routing.Table.Hash);
            }
        }
    }

    private async ValueTask<PeerReply> AskAsync(Member target, RoutingSnapshot routing, ChangeRequest request, TimeSpan left, CancellationToken cancellationToken)
    {
        if (!routing.IsSelf(target))
        {
            return await calls.SendAsync(target, request, routing, left, cancellationToken).ConfigureAwait(false);
        }

        try
        {
            return await leader.RunAsync(request).WaitAsync(left + request.ExtraTime, time, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            return PeerFault.TimedOut;
        }
    }
}
