using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Simulation.Membership;

namespace DistCache.Simulation.Replication;

/// <summary>The real membership, whose views may reach the engine late, as when another thread is still building the slot map.</summary>
internal sealed class DelayedMembership : IMembership
{
    private readonly MembershipProcess _process;
    private readonly TimeProvider _time;

    public DelayedMembership(MembershipProcess process, TimeProvider time)
    {
        (_process, _time) = (process, time);
        process.Loop.ViewChanged += Pass;
    }

    public event Action<MembershipView>? ViewChanged;

    public event Action<SeedAnswer>? SeedsAnswered
    {
        add => _process.Loop.SeedsAnswered += value;
        remove => _process.Loop.SeedsAnswered -= value;
    }

    public event Action<NodeName>? ReachedOnlyByHelper
    {
        add => _process.Loop.ReachedOnlyByHelper += value;
        remove => _process.Loop.ReachedOnlyByHelper -= value;
    }

    /// <summary>How late a view arrives. Only ever raise it: a later view must not overtake an earlier one.</summary>
    public TimeSpan Delay { get; set; }

    public MembershipView View => _process.View;

    public NewcomerTrial Trial => _process.Loop.Trial;

    public bool IsRejected => _process.Loop.IsRejected;

    public string? SeedProblem => _process.Loop.SeedProblem;

    public IEnumerable<PeerAddress> RejectingSeeds => _process.Loop.RejectingSeeds;

    public SeedList? Seeds => _process.Loop.Seeds;

    public string? SeedSource => _process.Loop.SeedSource;

    public bool IsSeedSourceTrusted => _process.Loop.IsSeedSourceTrusted;

    public void ReadSeedsSoon() => _process.Loop.ReadSeedsSoon();

    public Task JoinAsync(CancellationToken cancellationToken) => _process.JoinAsync(cancellationToken);

    public Task LeaveAsync(CancellationToken cancellationToken) => _process.Loop.LeaveAsync(cancellationToken);

    public Task LeftAsync(CancellationToken cancellationToken) => _process.Loop.LeftAsync(cancellationToken);

    public Task AnnounceExitAsync() => _process.Loop.AnnounceExitAsync();

    public void ResetAndRejoin() => _process.Loop.ResetAndRejoin();

    public void Heard(NodeName name) => _process.Loop.Heard(name);

    public ValueTask ExchangeAsync(PeerAddress address, CancellationToken cancellationToken) =>
        _process.Loop.ExchangeAsync(address, cancellationToken);

    public ValueTask<PeerReply> HandleAsync(NodeIdentity from, PeerRequest request, CancellationToken cancellationToken) =>
        _process.HandleAsync(from, request, cancellationToken);

    public ValueTask DisposeAsync() => _process.Loop.DisposeAsync();

    private void Pass(MembershipView view)
    {
        if (Delay == TimeSpan.Zero)
        {
            ViewChanged?.Invoke(view);
        }
        else
        {
            _time.CreateTimer(_ => ViewChanged?.Invoke(view), null, Delay, Timeout.InfiniteTimeSpan);
        }
    }
}
