using DistCache.Guarding;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Replication;

/// <summary>
/// This node's lease as an owner. While it lasts, no write has passed this node over as one of the <see cref="StalledOwners"/>, so this
/// node's answer counts without the other owners. Each answer checks the lease, because a stalled process cannot notice its stall in time.
/// <list type="number">
/// <item>Answers renew the lease at both arbiters. One grant is enough. An idle node sends nothing.</item>
/// <item>An answer that finds no lease waits for the renewal. If the arbiters refuse, the reader asks the other owners too.</item>
/// <item>A node that runs well but reaches neither arbiter is partitioned. It then answers without a lease, since both sides of a
/// partition keep working.</item>
/// </list>
/// </summary>
internal sealed class OwnerLease(PeerClient peerClient, TimeProvider time, Timeouts timeouts)
{
    private const int RenewalsPerLease = 3;

    private readonly Lock _lock = new();
    private volatile Term? _term;

    /// <summary>The timestamp at which the lease of this routing epoch ends; null if there is none. For tests.</summary>
    public long? EndIn(RoutingEpoch epoch) => _term is { } term && term.Epoch == epoch ? Volatile.Read(ref term.End) : null;

    /// <summary>Whether this node may answer alone at the timestamp <paramref name="now"/>. Begins a renewal if one is due.</summary>
    public bool IsHeld(RoutingSnapshot routing, long now)
    {
        if (!LeaseArbiter.ExistsIn(routing) || routing.SelfIndex < 0 || routing.IsAlone)
        {
            return true;
        }

        var term = _term;
        if (term is null || term.Epoch != routing.Epoch || now >= Volatile.Read(ref term.RenewAt))
        {
            term = Renew(routing, now);
        }

        Invariants.Assert(term.Epoch == routing.Epoch, "An owner lease counts only in the routing epoch in which it was granted.");
        return now < Volatile.Read(ref term.End) || now < Volatile.Read(ref term.WaivedUntil);
    }

    /// <summary>Whether this node may answer alone, after it has waited for a renewal if necessary.</summary>
    public async ValueTask<bool> ConfirmAsync(RoutingSnapshot routing)
    {
        // An answer must show the writes that were acknowledged before the call. So the lease need only cover this moment.
        var now = time.GetTimestamp();
        if (IsHeld(routing, now))
        {
            return true;
        }

        await time.Rejoin(_term!.Renewal).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return _term.Epoch == routing.Epoch && IsHeld(routing, now);
    }

    private Term Renew(RoutingSnapshot routing, long now)
    {
        var arbiters = LeaseArbiter.Of(routing.SelfIndex, routing);
        var answered = new TaskCompletionSource();
        Term term;
        lock (_lock)
        {
            term = _term is { } known && known.Epoch == routing.Epoch ? known : new Term(routing.Epoch);
            if (now < term.RenewAt)
            {
                return term;
            }

            var canBeSuspended = Array.TrueForAll(arbiters, IsArbiter);
            if (canBeSuspended)
            {
                term.Renewal = answered.Task;
            }
            else
            {
                Volatile.Write(ref term.End, time.After(now, timeouts.OwnerLease));
            }

            Volatile.Write(ref term.RenewAt, time.After(now, timeouts.OwnerLease / RenewalsPerLease));
            _term = term;
            if (!canBeSuspended)
            {
                return term;
            }
        }

        using (Guard.DetachFromCaller())
        {
            RenewAsync(term, arbiters, answered).Forget();
        }

        return term;
    }

    /// <summary>A node of an earlier release suspends no owner.</summary>
    private bool IsArbiter(Member member) => peerClient.FeaturesOf(member)?.HasFlag(PeerFeatures.OwnerLeases) == true;

    private async Task RenewAsync(Term term, Member[] arbiters, TaskCompletionSource answered)
    {
        var sentAt = time.GetTimestamp();
        try
        {
            using var patience = time.CreateGuardedTimer(
                _ => answered.TrySetResult(),
                null,
                timeouts.ReplicaReply,
                Timeout.InfiniteTimeSpan
            );
            await Task.WhenAll(AskAsync(arbiters[0]), AskAsync(arbiters[1])).ConfigureAwait(false);
            if (Volatile.Read(ref term.HeardAt) < sentAt)
            {
                await WaiveUnlessStarvedAsync(term, sentAt).ConfigureAwait(false);
            }
        }
        finally
        {
            answered.TrySetResult();
        }

        async Task AskAsync(Member arbiter)
        {
            var reply = await peerClient
                .SendAsync(arbiter.Address, OwnerLeaseRequest.Instance, timeouts.PrimaryReply, CancellationToken.None)
                .ConfigureAwait(false);
            if (reply is ArbiterReply answer)
            {
                Take(term, answer, sentAt);
            }

            if (reply is ArbiterReply { Milliseconds: > 0 })
            {
                answered.TrySetResult();
            }
        }
    }

    private void Take(Term term, ArbiterReply answer, long sentAt)
    {
        lock (_lock)
        {
            Volatile.Write(ref term.HeardAt, time.GetTimestamp());
            if (answer.Milliseconds > 0)
            {
                Volatile.Write(ref term.End, Math.Max(term.End, time.After(sentAt, TimeSpan.FromMilliseconds(answer.Milliseconds))));
            }

            Volatile.Write(ref term.WaivedUntil, long.MinValue);
        }
    }

    /// <summary>
    /// In a starved or paused process, requests time out although their replies have arrived. Then the time-out, or the next turn in the
    /// thread pool, comes late.
    /// </summary>
    private async Task WaiveUnlessStarvedAsync(Term term, long sentAt)
    {
        var dueAt = Math.Min(time.GetTimestamp(), time.After(sentAt, timeouts.PrimaryReply));
        var turn = new TaskCompletionSource();
        ThreadPoolHop.Run(time, turn.SetResult);
        await turn.Task.ConfigureAwait(false);
        lock (_lock)
        {
            if (term.HeardAt < sentAt && !timeouts.IsLate(time.GetElapsedTime(dueAt)))
            {
                Volatile.Write(ref term.WaivedUntil, time.After(timeouts.Operation));
            }
        }
    }

    /// <summary>The lease in one routing epoch, since another slot map has other arbiters. Written under the lock.</summary>
    private sealed class Term(RoutingEpoch epoch)
    {
        public long End = long.MinValue;
        public long RenewAt = long.MinValue;

        /// <summary>When an arbiter last answered.</summary>
        public long HeardAt = long.MinValue;

        /// <summary>Until then, this node counts as partitioned from its arbiters.</summary>
        public long WaivedUntil = long.MinValue;

        /// <summary>Completes when the latest renewal is granted, refused or overdue.</summary>
        public volatile Task Renewal = Task.CompletedTask;

        public RoutingEpoch Epoch => epoch;
    }
}
