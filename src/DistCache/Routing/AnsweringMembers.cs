using System.Collections.Concurrent;
using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Routing;

/// <summary>
/// Counts the members that have answered this node within the last lease. Where <see cref="ReplicationOptions.MinimumMembers"/> is set, only that many may acknowledge a
/// write: so the smaller side of a partition stops long before it has noticed that the others are gone. While writes go on, the members are asked once in a lease.
/// </summary>
internal sealed class AnsweringMembers(PeerClient peerClient, TimeProvider time, ReplicationOptions options)
{
    private readonly Lock _lock = new();

    /// <summary>When the last request was sent that each member has answered.</summary>
    private readonly ConcurrentDictionary<NodeIdentity, long> _askedAt = new();

    /// <summary>As long as the lease of near copies.</summary>
    private readonly TimeSpan _lease = options.Timeouts.Lease;

    private Task _asking = Task.CompletedTask;

    /// <summary>Whether enough members have answered lately. If that will soon be too long ago, asks them again.</summary>
    public bool AreEnough(RoutingSnapshot routing)
    {
        if (options.MinimumMembers <= 1)
        {
            return true;
        }

        if (AnsweredWithin(routing, routing.LiveMembers, _lease / 2) < options.MinimumMembers)
        {
            _ = AskAsync(routing);
        }

        return AnsweredWithin(routing, routing.LiveMembers, _lease) >= options.MinimumMembers;
    }

    /// <summary>How many of these members answer, this node included. Asks them if those that have answered lately are too few.</summary>
    public async ValueTask<int> CountAsync(RoutingSnapshot routing, IReadOnlyCollection<Member> members)
    {
        if (AnsweredWithin(routing, members, _lease) < options.MinimumMembers)
        {
            // A task of its own for each caller: of several that await the same one the runtime continues all but one on other threads.
            await Task.WhenAll(AskAsync(routing), Task.CompletedTask).ConfigureAwait(false);
        }

        return AnsweredWithin(routing, members, _lease);
    }

    private int AnsweredWithin(RoutingSnapshot routing, IReadOnlyCollection<Member> members, TimeSpan within) =>
        members.Count(member =>
            routing.IsSelf(member)
            || (
                peerClient.IsUsable(member)
                && _askedAt.TryGetValue(member.Record.Identity, out var askedAt)
                && time.GetElapsedTime(askedAt) < within
            )
        );

    /// <summary>Completes when enough members have answered, or none is left that may: a silent one delays no write for which the others suffice.</summary>
    private Task AskAsync(RoutingSnapshot routing)
    {
        TaskCompletionSource done;
        lock (_lock)
        {
            if (!_asking.IsCompleted || routing.Others.IsEmpty)
            {
                return _asking;
            }

            done = new TaskCompletionSource();
            _asking = done.Task;
            foreach (var gone in _askedAt.Keys.Where(identity => !DepartedMembers.IsPresent(identity, routing.View)))
            {
                _askedAt.TryRemove(gone, out _);
            }
        }

        var left = routing.Others.Length;
        using (ExecutionContext.SuppressFlow())
        {
            foreach (var member in routing.Others)
            {
                _ = AskOneAsync(member);
            }
        }

        return done.Task;

        async Task AskOneAsync(Member member)
        {
            var askedAt = time.GetTimestamp();
            try
            {
                if (
                    await peerClient.PingAsync(member.Address, options.Timeouts.ReplicaReply, CancellationToken.None).ConfigureAwait(false)
                    is not PeerFault
                )
                {
                    _askedAt[member.Record.Identity] = askedAt;
                }
            }
            finally
            {
                // Changes count the members of the slot map only, so these must be enough.
                if (Interlocked.Decrement(ref left) == 0 || AnsweredWithin(routing, routing.Owners, _lease) >= options.MinimumMembers)
                {
                    done.TrySetResult();
                }
            }
        }
    }
}
