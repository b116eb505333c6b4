using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Locks;

/// <summary>
/// This server as a voter, and as an acceptor of Paxos. It sends nothing. One lock covers a vote and its record, and a promise and its copy
/// of the records, so no vote can slip past the copy. tests/models/electorate.pml has the same transitions:
/// <code>
///          Install               Propose
/// blank ───────────► voting ───────────────► sealed
///   ▲                 │  ▲  Install of a later  │
///   └──── Abandon ────┘  └──── electorate ──────┘     (a sealed voter can abandon too)
/// </code>
/// A server that has installed an electorate has the records of all earlier electorates, even if it is no voter. So it can install that
/// electorate on others.
/// </summary>
internal sealed class LocalVoter
{
    /// <summary>Twice the most members: an electorate and a proposal.</summary>
    private const int MostGone = 512;

    private static readonly PeerFault Superseded = new(
        FaultKind.Failed,
        "This node has another id, another electorate or a higher ballot."
    );

    private readonly Lock _lock = new();
    private readonly RoutingManager _routingManager;
    private readonly HolderRecords _records;
    private readonly TimeProvider _time;
    private readonly Random _random;
    private volatile VoterState _state;
    private (long Since, int Milliseconds) _holdOff;
    private long? _rivalSeenAt;
    private bool _isInDoubt;
    private bool _isAlerted;

    public LocalVoter(NodeContext context, HolderRecords records, Random random, bool votes)
    {
        (_routingManager, _records, _time, _random) = (context.Routing, records, context.Time, random);
        _state = new VoterState(WithId(votes ? NewId() : 0));
    }

    /// <summary>False on a client, and on a server without the setting.</summary>
    public bool Votes => _state.Self.Id != 0;

    /// <summary>The state as last changed, without a copy. Only <see cref="Read"/> has the present identity and hold-off.</summary>
    public VoterState State => _state;

    /// <summary>A vote or a confirmation has failed in a way that the members do not explain.</summary>
    public bool IsInDoubt => Volatile.Read(ref _isInDoubt);

    /// <summary>Another member has news that may end this server's lineage.</summary>
    public bool IsAlerted => Volatile.Read(ref _isAlerted);

    public void Doubt() => Volatile.Write(ref _isInDoubt, true);

    public void ClearDoubts()
    {
        Volatile.Write(ref _isInDoubt, false);
        Volatile.Write(ref _isAlerted, false);
    }

    public VoterState Read(bool withRecords = false)
    {
        lock (_lock)
        {
            return ReadLocked(withRecords);
        }
    }

    public VoteReply Handle(VoteRequest request)
    {
        if (request.Action == WitnessAction.Withdraw)
        {
            _records.Remove(request.Lock, request.Holder);
            return new VoteReply(Vote.Accepted);
        }

        lock (_lock)
        {
            if (_state.Electorate is { } own && own.Lineage == request.Lineage && own.Number > request.Number)
            {
                return new VoteReply(Vote.Abstains, own);
            }

            if (!IsAskedLocked(request.To, request.Lineage, request.Number))
            {
                Doubt();
                return new VoteReply(Vote.Abstains);
            }

            // A renewal is never refused: the records that an installation merges include those of failed claims.
            return new VoteReply(
                _state.IsSealed ? Vote.Abstains
                : HoldOffLocked() > 0 ? Vote.TooEarly
                : _records.TryAdd(request.Lock, request.Holder, request.Milliseconds, request.Action == WitnessAction.Claim) ? Vote.Accepted
                : Vote.Held
            );
        }
    }

    public VoterState Handle(NodeName from, VoterStateRequest request)
    {
        NoteGone(request.Gone);
        lock (_lock)
        {
            if (request.Inquiry == Inquiry.Alert)
            {
                Volatile.Write(ref _isAlerted, true);
            }
            else if (request.Inquiry == Inquiry.Found && from.CompareTo(_routingManager.Members.Self.Name) < 0)
            {
                _rivalSeenAt = _time.GetTimestamp();
            }

            return ReadLocked(withRecords: request.Inquiry == Inquiry.Fetch);
        }
    }

    public PeerReply Handle(ProposeRequest request)
    {
        lock (_lock)
        {
            if (!IsAskedLocked(request.To, request.Lineage, request.Number) || request.Ballot.CompareTo(_state.Promised) < 0)
            {
                return Superseded;
            }

            var isFirstPhase = request.Voters.Count == 0;
            var promised = _state with { Promised = request.Ballot };
            _state = isFirstPhase ? promised : promised with { Accepted = request.Ballot, Proposal = request.Voters };
            return ReadLocked(withRecords: isFirstPhase);
        }
    }

    public VoterState Handle(InstallRequest request)
    {
        lock (_lock)
        {
            InstallLocked(request);
            return ReadLocked(withRecords: false);
        }
    }

    /// <summary>Installs the first electorate of a lineage, unless a server with a lower name has recently set out to found one.</summary>
    public void Found(InstallRequest first, TimeSpan recently)
    {
        lock (_lock)
        {
            if (_rivalSeenAt is not { } seenAt || _time.GetElapsedTime(seenAt) > recently)
            {
                InstallLocked(first);
            }
        }
    }

    /// <summary>Leaves the lineage for good. With its new id this server looks to the others as if it had restarted.</summary>
    public void Abandon()
    {
        lock (_lock)
        {
            _state = new VoterState(WithId(NewId())) { Gone = [.. _state.Gone, _state.Self.Id], IsLeaving = _state.IsLeaving };
            _holdOff = (_time.GetTimestamp(), (int)LockQuorum.LongestConfirmation.TotalMilliseconds);
        }
    }

    public void NoteGone(IEnumerable<ulong> ids)
    {
        lock (_lock)
        {
            if (Votes && ids.Except(_state.Gone).ToArray() is [_, ..] news)
            {
                _state = _state with { Gone = [.. _state.Gone.Concat(news).TakeLast(MostGone)] };
            }
        }
    }

    public void BeginLeave()
    {
        lock (_lock)
        {
            _state = _state with { IsLeaving = true };
        }
    }

    private void InstallLocked(InstallRequest request)
    {
        var (old, next) = (_state.Electorate, request.Electorate);
        if (!Votes || request.To != _state.Self.Id || (old is not null && !next.Succeeds(old)))
        {
            return;
        }

        _records.Merge(request.Records.Span);
        _holdOff = old is null ? (_time.GetTimestamp(), request.HoldOffMilliseconds) : _holdOff;
        _state = new VoterState(_state.Self)
        {
            Electorate = next,
            Gone = [.. _state.Gone.Where(next.Has)],
            IsLeaving = _state.IsLeaving,
        };
        Volatile.Write(ref _isInDoubt, false);
    }

    private bool IsAskedLocked(ulong id, ulong lineage, long number) =>
        id == _state.Self.Id && _state.Electorate?.Is(lineage, number) == true;

    private VoterState ReadLocked(bool withRecords) =>
        _state with
        {
            Self = WithId(_state.Self.Id),
            HoldOffMilliseconds = HoldOffLocked(),
            Records = withRecords ? _records.Export() : default,
        };

    private int HoldOffLocked() =>
        (int)Math.Max(0, Math.Ceiling(_holdOff.Milliseconds - _time.GetElapsedTime(_holdOff.Since).TotalMilliseconds));

    private Voter WithId(ulong id)
    {
        var self = _routingManager.Members.Self;
        return new Voter(id, self.Record.Identity, self.Address);
    }

    private ulong NewId() => (ulong)_random.NextInt64(1, long.MaxValue);
}
