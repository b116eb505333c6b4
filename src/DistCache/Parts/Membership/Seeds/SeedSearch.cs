using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>Finds the cluster through the seeds. Uses <see cref="Swim"/> only in the steps of the <see cref="GossipLoop"/>.</summary>
internal sealed class SeedSearch(GossipLoop loop, Swim swim, SeedConnector connector, MembershipSettings settings, TimeProvider time)
{
    private readonly SeedVacancy _vacancy = new(time);
    private readonly TaskCompletionSource _dialled = new();
    private readonly TaskCompletionSource _met = new();
    private readonly TaskCompletionSource _joined = new();

    public bool HasMet => _met.Task.IsCompleted;

    public TimeSpan SeedsVacantFor => _vacancy.Duration;

    private NewcomerTrial Trial => loop.Trial;

    private TimeSpan ProbeTimeout => TimeSpan.FromMilliseconds(SwimTiming.Of(settings.Profile).ProbeTimeout);

    /// <summary>
    /// Completes when the first of these is true:
    /// <list type="bullet">
    /// <item>this node has found a live member that the slot map includes;</item>
    /// <item>it has found other members, and all seeds have replied or had one probe timeout to do so: the members found so far may be as
    /// new as this node, and not know of an existing cluster;</item>
    /// <item>no other node is at any of the seeds' addresses, and this node is a server;</item>
    /// <item>the join timeout is over.</item>
    /// </list>
    /// The node keeps looking for its seeds in the background. The task stays open while the <see cref="Trial"/> holds the node back.
    /// </summary>
    public async Task RunAsync(Action startLoop, CancellationToken cancellationToken)
    {
        var found = Task.WhenAny(_joined.Task, LookRoundAsync());
        Trial.AwaitFirstDial(_dialled.Task);
        startLoop();
        await SearchAsync(found, cancellationToken).ConfigureAwait(false);
        var isRepeatDue = await Trial.TryAwaitVerdictsAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        while (!found.IsCompleted && (isRepeatDue || Trial.Problem is not null))
        {
            await Task.WhenAny(found, Delay(ProbeTimeout)).ConfigureAwait(false);
            await SearchAsync(found, cancellationToken).ConfigureAwait(false);
            isRepeatDue = false;
        }

        if (!settings.AwaitsAdmission)
        {
            Trial.End();
        }
    }

    /// <summary>This node has found another member.</summary>
    public void Met()
    {
        Trial.End();
        _met.TrySetResult();
    }

    /// <summary>This node has joined, left or stopped.</summary>
    public void End() => _joined.TrySetResult();

    /// <summary>
    /// Dials every seed that is not a member yet. True if no other node is there: each address refused the connection or belongs to this
    /// node.
    /// </summary>
    public async Task<bool> DialSeedsAsync(CancellationToken cancellationToken)
    {
        var seeds = await connector.ResolveAsync(cancellationToken).ConfigureAwait(false);
        IReadOnlyList<SwimRequest> sends = [];
        loop.Step(now =>
        {
            sends = swim.IsTakingPart ? swim.Dial(seeds.Addresses, now) : [];
            settings.OwnAddress?.BeginRound();
        });
        var replying = Task.WhenAll(sends.Select(loop.SendAsync));
        _dialled.TrySetResult();
        var replies = await replying.ConfigureAwait(false);
        loop.Step(_ => settings.OwnAddress?.EndRound());
        var isNoOtherNodeThere = seeds.IsComplete;
        loop.Step(_ => isNoOtherNodeThere &= !swim.HasOthers);
        for (var i = 0; i < replies.Length; i++)
        {
            // Replies of dead members, which are dialled as well, do not count.
            isNoOtherNodeThere &= !seeds.Addresses.Contains(sends[i].To) || connector.IsNobodyThere(sends[i].To, replies[i]);
        }

        if (loop.View is { Members.Length: 1 } view && connector.Resolved is { } listed)
        {
            _vacancy.Add(listed, view.Self.Address, sends.Select(static send => send.To).Zip(replies));
        }

        return isNoOtherNodeThere;
    }

    /// <summary>
    /// Asks for the member list before the first exchange, without sending a record of this node. The connection reveals this node's own
    /// address (<see cref="OwnAddress"/>), which the exchange must contain. The member list shows whether this node's name is free. Returns
    /// the reason not to join, or null.
    /// </summary>
    public async Task<PeerFault?> IntroduceAsync(SwimRequest exchange)
    {
        if (HasMet || settings is { OwnAddress: null, IsNamedByAddress: true })
        {
            return null;
        }

        var members = await loop.RequestAsync(exchange with { Request = new ExchangeRequest([]) }).ConfigureAwait(false);
        if (members is PeerFault fault)
        {
            return fault;
        }

        SwimRequest? check = null;
        loop.Step(_ => check = swim.CheckName(members));
        if (
            check is not { Request: ProbeRequest { Target: var namesake } }
            || !Prober.IsAnswerOf(namesake, await loop.RequestAsync(check).ConfigureAwait(false))
        )
        {
            return null;
        }

        return new PeerFault(
            FaultKind.Refused,
            $"The node at {check.To} has the name {namesake.Name}, which is also the name of this node at {loop.View.Self.Address}. "
                + $"Give each node its own Cluster.NodeName."
        );
    }

    /// <summary>Dials the seeds until the cluster is found, nobody is there, or the join timeout is over.</summary>
    private async Task SearchAsync(Task found, CancellationToken cancellationToken)
    {
        var over = Task.WhenAny(found, Delay(settings.JoinTimeout));
        do
        {
            var dialled = DialSeedsAsync(cancellationToken);
            await Task.WhenAny(over, dialled).WaitAsync(cancellationToken).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            if (!over.IsCompleted && await dialled.ConfigureAwait(false) && !settings.IsClient)
            {
                Trial.ReleaseIfDeserted();
                break;
            }

            if (over.IsCompleted || HasMet)
            {
                break;
            }

            await Task.WhenAny(over, Delay(ProbeTimeout)).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
        } while (!over.IsCompleted);
    }

    /// <summary>Completes when a member was found, and the other seeds have had time to reply.</summary>
    private async Task LookRoundAsync()
    {
        await _met.Task.ConfigureAwait(false);
        await Task.WhenAny(Trial.WaitForSeedsAsync()).ConfigureAwait(false);
    }

    /// <summary>A delay without cancellation, because a cancelled delay would continue on another thread.</summary>
    private Task Delay(TimeSpan delay) => Task.Delay(delay, time, CancellationToken.None);
}
