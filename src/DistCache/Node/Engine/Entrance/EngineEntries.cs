using System.Buffers;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Replication;
using DistCache.Routing;

namespace DistCache.Engine;

/// <inheritdoc cref="IEntries"/>
internal sealed class EngineEntries(NodeContext context, DataPath data, StartGate gate, ReadFailurePolicy readFailures) : IEntries
{
    private readonly EntryReader _reader = data.Reader;
    private readonly ReadJudge _judge = data.Judge;
    private readonly ReadCoordinator _reads = data.Reads;
    private readonly WriteCoordinator _writes = data.Writes;
    private readonly LoneWriter _loneWriter = data.LoneWriter;
    private readonly AtomicCoordinator _atomic = data.Atomic;
    private readonly TimeProvider _time = context.Time;
    private readonly EntryScanner _scanner = new(context);

    public ReadFailurePolicy ReadFailures => readFailures;

    public HybridClock Clock => context.Clock;

    public bool HasStarted => gate.IsOpen;

    public Member? FindMemberWithout(PeerFeatures feature) => _atomic.FindOutdatedMember(feature);

    public Member[] FindAllWithout(PeerFeatures feature) =>
        context.Routing.Current is var routing && context.PeerClient.AllUnderstand(feature, routing)
            ? []
            : [.. routing.Others.Where(member => context.PeerClient.FeaturesOf(member)?.HasFlag(feature) == false)];

    public async ValueTask<EntryRead> ReadAsync(ReadOnlyMemory<byte> key, ReadMode mode, CancellationToken cancellationToken)
    {
        if (!gate.IsOpen && !mode.IsPassive && await gate.WaitAsync(cancellationToken).ConfigureAwait(false) is { } failure)
        {
            return new EntryRead(ReadStatus.NotStarted) { Failure = ReadFailure.NotStarted(failure) };
        }

        if (data.Cleaner.CatchUp() is { } catchUp)
        {
            await _time.Rejoin(catchUp).WaitAsync(cancellationToken).ConfigureAwait(false);
        }

        if (mode.WaitsForOwnWrites && _writes.InFlight.EndOf(key.Span) is { } write)
        {
            await write.WaitAsync(cancellationToken).ConfigureAwait(false);
        }

        // A client renews its lease while the owners answer.
        var startedAt = context.Routing.Current.IsClient ? _time.GetTimestamp() : 0;
        var knowsRemovals = data.Cleaner.KnowsClears(startedAt);
        if (_reader.TryReadHere(key, mode, out var slot, out var read))
        {
            return _judge.Decide(key.Span, read, mode.IsForAtomic, isDoubtedByOwner: false);
        }

        mode.Reserve?.Invoke(mode.GuessedLength);
        var pending = _reads.Begin(key.Span, slot, mode.IsUse, mode.WithValue);
        pending.Request.MaximumValueLength = mode is { Reserve: not null, WithValue: true }
            ? mode.GuessedLength + ReadMode.UnreservedBytes
            : mode.MaximumLength;
        (pending.IsPaced, pending.PrefersReplica) = (mode.IsPaced, mode.PrefersReplica);
        var reply = await _reads.RunAsync(pending, cancellationToken).ConfigureAwait(false);
        mode.Reserve?.Invoke(-mode.GuessedLength);
        var isDoubtedByOwner = reply is { IsInDoubt: true };
        read = reply is null ? EntryRead.Unanswered(_reads.WhyUnanswered) : _reader.FromReply(key, slot, mode, reply);
        if (!knowsRemovals && reply is not null)
        {
            await data.Cleaner.Lease.CoverAsync(startedAt, cancellationToken).ConfigureAwait(false);
        }

        return _judge.Decide(key.Span, read, mode.IsForAtomic, isDoubtedByOwner);
    }

    public bool TryCopyHere(ReadOnlySpan<byte> key, Span<byte> destination, out int? length)
    {
        length = null;
        return gate.IsOpen && data.Cleaner.CatchUp() is null && _reader.TryCopyHere(key, destination, out length);
    }

    public bool IsCurrent(in EntryTicket ticket, long now, ref long reportedRound) => _reader.IsCurrent(ticket, now, ref reportedRound);

    public bool TryRenew(in EntryTicket ticket, long now, long window, long lastUse) => _reader.TryRenew(ticket, now, window, lastUse);

    public bool TryWriteAlone(ReadOnlySpan<byte> key, in ReadOnlySequence<byte> value, Expiration expiration) =>
        gate.IsOpen && context.Routing.Current.Owners.Length == 1 && _loneWriter.SetIfCapacity(key, value, expiration) == LoneWrite.Stored;

    public async ValueTask<AtomicReply> RunAtomicAsync(AtomicRequest change, AtomicMode mode, CancellationToken cancellationToken)
    {
        if (!mode.HasFlag(AtomicMode.Passive))
        {
            await gate.WaitToWriteAsync(cancellationToken).ConfigureAwait(false);
        }

        var reply = _atomic.RunAtomicAsync(change, cancellationToken);
        return mode.HasFlag(AtomicMode.ContinuesInline)
            ? await reply.ConfigureAwait(false)
            : await AtomicCoordinator.LeaveLeaderAsync(reply, _time).ConfigureAwait(false);
    }

    public ValueTask<bool?> HasImportedAsync(TopologyView topology, Member primary, TimeSpan timeout) =>
        _scanner.HasImportedAsync(topology.Routing, primary, timeout);

    public ValueTask<ScanPosition?> ScanAsync(
        TopologyView topology,
        Member primary,
        ulong position,
        int limit,
        EntryVisitor visitor,
        bool withValues = false
    ) => _scanner.ScanAsync(topology.Routing, primary, position, limit, visitor, withValues);

    public void ScanHere(EntryVisitor visitor, bool onlyAsPrimary) => _scanner.ScanHere(context.Routing.Current, visitor, onlyAsPrimary);

    public void Retry(string part, TimeSpan within, Func<Task<bool>> attempt) => context.Tasks.Retry(part, within, attempt);
}
