using System.Buffers.Binary;
using DistCache.Guarding;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Locks;

/// <summary>
/// Remembers who holds the renewing locks, for <see cref="LockQuorum"/>. The records are in memory only, and end by this node's monotonic
/// clock. A node that has just started lacks the earlier records, so its consent to a claim counts only when it is <em>informed</em>:
/// <list type="bullet">
/// <item>it has copied the records of <c>MinimumMembers</c> informed members, one of which has each record; or</item>
/// <item>it has copied the records of all nodes that can exist, one of which is the holder; or</item>
/// <item>it has been running for longer than a record lasts.</item>
/// </list>
/// The second rule does not cover a holder on a client, which is none of these nodes.
/// </summary>
internal sealed class LockWitness(
    RoutingManager routingManager,
    PeerClient peerClient,
    BackgroundTasks tasks,
    TimeProvider time,
    ReplicationOptions options
)
{
    private const int RecordBytes = (2 * sizeof(ulong)) + sizeof(int);
    private const int SmallestSweep = 64;

    /// <summary>Enough for the withdrawals of a second on a busy cluster. A forgotten one can only delay a lock.</summary>
    private const int WithdrawalsPerGeneration = 4_096;

    private static readonly PeerFault OtherIncarnation = new(FaultKind.Failed, "The request is for another incarnation of this node.");

    private readonly Lock _lock = new();

    /// <summary>The records by the hash of the lock's key. A lock has several only after a failed claim or a lost withdrawal.</summary>
    private readonly Dictionary<ulong, List<Record>> _records = [];

    /// <summary>
    /// The holders that have withdrawn most recently, in two generations. A late request or a copy of another member's records may be older
    /// than the withdrawal, and would block the lock until its record ends.
    /// </summary>
    private (HashSet<ulong> Young, HashSet<ulong> Old) _withdrawn = ([], []);

    private int _sweepAt = SmallestSweep;
    private bool _hasCopied;
    private bool _hasCopiedClientHolders;

    /// <summary>When this node began to join. A process that waited for its port has missed the holders of that time.</summary>
    private long? _startedAt;

    private bool IsInformed => _hasCopied || KnowsClientHolders;

    private bool KnowsClientHolders =>
        _hasCopiedClientHolders
        || (_startedAt is { } startedAt && time.GetElapsedTime(startedAt) > LockQuorum.LongestConfirmation + CopyInterval);

    /// <summary>
    /// The first copy waits this long too. A holder may have counted this node's earlier incarnation for a confirmation that was still
    /// under way. After this time that confirmation has reached all its other witnesses, or has failed.
    /// </summary>
    private TimeSpan CopyInterval => 2 * options.Timeouts.ReplicaReply;

    /// <summary>Begins to copy the records of the other members.</summary>
    public void Start()
    {
        lock (_lock)
        {
            _startedAt = time.GetTimestamp();
        }

        if (options.MinimumMembers > 1)
        {
            tasks.RepeatAsync(nameof(LockWitness), CopyInterval, CopyAsync, isDone: IsCopyingOver).Forget();
        }
    }

    /// <summary>Records or forgets a holder.</summary>
    /// <param name="request">The request.</param>
    /// <param name="isOwn">The holder is on this node, which keeps the record even if it refuses the claim.</param>
    public PeerReply Handle(WitnessRequest request, bool isOwn = false)
    {
        if (request.To != routingManager.Current.Origin)
        {
            return OtherIncarnation;
        }

        lock (_lock)
        {
            var isAccepted = request.Action != WitnessAction.Claim || !HasOtherHolderLocked(request.Lock, request.Holder);
            if (request.Action == WitnessAction.Withdraw)
            {
                RemoveLocked(request.Lock, request.Holder);
            }
            else if (isAccepted || isOwn)
            {
                AddLocked(request.Lock, request.Holder, request.Milliseconds);
            }

            return new WitnessReply(isAccepted, IsInformed) { KnowsClientHolders = KnowsClientHolders };
        }
    }

    public PeerReply Handle(WitnessRecordsRequest request)
    {
        if (request.To != routingManager.Current.Origin)
        {
            return OtherIncarnation;
        }

        lock (_lock)
        {
            SweepLocked();
            var bytes = new byte[RecordBytes * _records.Values.Sum(static records => records.Count)];
            var rest = bytes.AsSpan();
            foreach (var (name, records) in _records)
            {
                foreach (var record in records)
                {
                    BinaryPrimitives.WriteUInt64LittleEndian(rest, name);
                    BinaryPrimitives.WriteUInt64LittleEndian(rest[sizeof(ulong)..], record.Holder);
                    BinaryPrimitives.WriteInt32LittleEndian(rest[(2 * sizeof(ulong))..], MillisecondsLeft(record));
                    rest = rest[RecordBytes..];
                }
            }

            return new WitnessRecordsReply(IsInformed, bytes) { KnowsClientHolders = KnowsClientHolders };
        }
    }

    private async Task CopyAsync()
    {
        var routing = routingManager.Current;
        if (routing.OtherServers.Length < options.MinimumMembers)
        {
            return;
        }

        var replies = await Task.WhenAll(
                routing.OtherServers.Select(member =>
                    peerClient
                        .SendAsync(
                            member.Address,
                            new WitnessRecordsRequest(member.Record.Identity.Origin),
                            options.Timeout,
                            tasks.Stopping
                        )
                        .AsTask()
                )
            )
            .ConfigureAwait(false);
        var copies = replies.OfType<WitnessRecordsReply>().ToList();
        var informs =
            copies.Count(static copy => copy.IsInformed) >= options.MinimumMembers || copies.Count + 1 >= LockQuorum.MostNodes(options);
        var coversClients = copies.Count(static copy => copy.KnowsClientHolders) >= options.MinimumMembers;
        lock (_lock)
        {
            // Merge only if this node gains by it. A copy may have the record of a failed claim, whose withdrawal need not reach this node.
            if (coversClients || (informs && !_hasCopied))
            {
                copies.ForEach(copy => MergeLocked(copy.Records.Span));
                (_hasCopied, _hasCopiedClientHolders) = (true, coversClients);
            }
        }

        copies.ForEach(static copy => copy.Release());
    }

    private bool IsCopyingOver()
    {
        lock (_lock)
        {
            return KnowsClientHolders;
        }
    }

    private void MergeLocked(ReadOnlySpan<byte> records)
    {
        for (; records.Length >= RecordBytes; records = records[RecordBytes..])
        {
            var holder = BinaryPrimitives.ReadUInt64LittleEndian(records[sizeof(ulong)..]);
            var milliseconds = BinaryPrimitives.ReadInt32LittleEndian(records[(2 * sizeof(ulong))..]);
            AddLocked(BinaryPrimitives.ReadUInt64LittleEndian(records), holder, milliseconds);
        }
    }

    private bool HasOtherHolderLocked(ulong name, ulong holder) =>
        _records.TryGetValue(name, out var records) && records.Exists(record => record.Holder != holder && MillisecondsLeft(record) > 0);

    /// <summary>Never shortens a record, because requests may arrive out of order.</summary>
    private void AddLocked(ulong name, ulong holder, int milliseconds)
    {
        if (_withdrawn.Young.Contains(holder) || _withdrawn.Old.Contains(holder))
        {
            return;
        }

        if (_records.Count >= _sweepAt)
        {
            SweepLocked();
        }

        var records = _records.GetValueOrDefault(name) ?? (_records[name] = new List<Record>(capacity: 1));
        records.RemoveAll(record => MillisecondsLeft(record) <= (record.Holder == holder ? milliseconds : 0));
        if (!records.Exists(record => record.Holder == holder))
        {
            records.Add(new Record(holder, time.GetTimestamp(), milliseconds));
        }
    }

    private void RemoveLocked(ulong name, ulong holder)
    {
        if (_withdrawn.Young.Count >= WithdrawalsPerGeneration)
        {
            _withdrawn = ([], _withdrawn.Young);
        }

        _withdrawn.Young.Add(holder);
        if (_records.TryGetValue(name, out var records) && records.RemoveAll(record => record.Holder == holder) > 0 && records.Count == 0)
        {
            _records.Remove(name);
        }
    }

    /// <summary>Removes the records that have ended. It runs when the table has doubled, so its cost for each record is constant.</summary>
    private void SweepLocked()
    {
        foreach (var (name, records) in _records)
        {
            records.RemoveAll(record => MillisecondsLeft(record) == 0);
            if (records.Count == 0)
            {
                _records.Remove(name);
            }
        }

        _sweepAt = Math.Max(SmallestSweep, 2 * _records.Count);
    }

    private int MillisecondsLeft(Record record) =>
        (int)Math.Max(0, Math.Ceiling(record.Milliseconds - time.GetElapsedTime(record.NotedAt).TotalMilliseconds));

    private readonly record struct Record(ulong Holder, long NotedAt, int Milliseconds);
}
