using System.Buffers;
using System.Text;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Messaging;
using DistCache.Near;
using DistCache.Persistence;
using DistCache.Protocol;
using DistCache.Restart;
using DistCache.Simulation.Membership;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Simulation.Replication;

/// <summary>A process that is a whole cache: what Hosting composes, without wire and host.</summary>
internal sealed class CacheProcess : IProcess
{
    /// <summary>Enough for everything that a scenario writes.</summary>
    public const long SizeLimit = 8 << 20;

    /// <summary>What goes by the bulk channel too, and more than fits into one batch of a transfer.</summary>
    public const int MaximumValueBytes = PeerLimits.InlineBytes + (4 << 10);

    private static readonly TimeSpan DrainTimeout = TimeSpan.FromSeconds(10);

    private readonly TimeProvider _time;
    private readonly HybridClock _clock;
    private readonly ReplicationOptions _options;
    private readonly ILogger _logger;
    private readonly Action<string> _trace;
    private int _reads;
    private readonly byte[] _room = new byte[MaximumValueBytes];

    /// <summary>What callers have made of the entries that they read, until when it lives, and the ticket that says whether it is still right.</summary>
    private readonly Dictionary<string, (int Made, long Until, EntryTicket Ticket, long ReportedRound)> _kept = [];

    public CacheProcess(
        Seams seams,
        Func<Seams, MembershipProcess> membership,
        ReplicationOptions options,
        long sizeLimit = SizeLimit,
        bool hasNearCopies = false,
        IDisk? disk = null
    )
    {
        _time = seams.Time;
        _options = options;
        _logger = seams.Logger;
        _trace = line => seams.Logger.Log(LogLevel.Information, default, line, null, (text, _) => text);
        _clock = new HybridClock(seams.Time);
        var transport = new StampingTransport(seams.Transport, _clock);
        Membership = membership(seams with { Transport = transport });
        Store = new EntryStore(
            sizeLimit,
            Eviction.Lru,
            seams.Time,
            seams.Logger,
            new StoreTestOptions(Shards: 1, HashSeed: 1),
            options.TombstoneLifetime
        );
        Engine = new CacheEngine(
            Membership.View,
            Store,
            transport,
            _clock,
            seams.Time,
            seams.Time,
            seams.Random,
            options,
            seams.Logger,
            Membership.Loop.ResetAndRejoin,
            () => Membership.Loop.IsRejected,
            Membership.Loop.ExchangeAsync,
            unanswered: static _ => null,
            hasNearCopies
        );
        if (hasNearCopies)
        {
            Near = new EntryStore(sizeLimit, Eviction.Lru, seams.Time, null, new StoreTestOptions(Shards: 1, HashSeed: 1));
            Engine.Near = new NearCopies(
                Engine.Routing,
                Engine.NearDirectory,
                Engine.PeerClient,
                Near,
                seams.Time,
                TimeSpan.FromMinutes(5)
            );
        }

        if (disk is not null)
        {
            Log = new DiskLog(disk, seams.Time, seams.Random, "simulation", "", () => SnapshotSource.Read(Store), seams.Logger);
            Engine.WarmStart = new WarmStart(Engine, Log, Store, _clock, seams.Time, seams.Logger);
        }

        Messages = new MessageBus(Engine, seams.Time, options.Timeout, seams.Logger);
        Membership.Loop.ViewChanged += Learn;
        Engine.PeerClient.Heard += Membership.Loop.Heard;
    }

    public HybridClock Clock => _clock;

    public MembershipProcess Membership { get; }

    public EntryStore Store { get; }

    /// <summary>The copies of other nodes' entries; null if it keeps none.</summary>
    public EntryStore? Near { get; }

    public int NearHits { get; private set; }

    /// <summary>How often a caller could use what it had made of an entry earlier.</summary>
    public int KeptHits { get; private set; }

    public CacheEngine Engine { get; }

    public MessageBus Messages { get; }

    /// <summary>What it writes to its disk, if it does.</summary>
    public DiskLog? Log { get; }

    /// <summary>Its callers may begin.</summary>
    public bool HasStarted { get; private set; }

    /// <summary>As a node of the first release, it does not know messages between members.</summary>
    public bool IsReleased { get; set; }

    /// <summary>It stays a member, but does not tell in time how far it is with its start or a save.</summary>
    public bool IsTooBusyToTell { get; set; }

    public NodeIdentity Identity => Membership.Identity;

    /// <summary>So long after its membership it has its table, which differs from the others' meanwhile. Only ever longer: what comes later must not overtake.</summary>
    public TimeSpan TableDelay { get; set; }

    /// <summary>It refuses what its callers ask from now on.</summary>
    public bool HasStopped { get; private set; }

    public void Start()
    {
        // Before anything else: others may tell this node of members from now on.
        Engine.Start();
        Engine.WarmStart?.Open();
        Membership.Joined = OpenAsync;
        Membership.Start();
    }

    private async void OpenAsync()
    {
        await (
            Engine.WarmStart?.RunAsync(TimeSpan.FromSeconds(5), CancellationToken.None)
            ?? new StartBarrier(Engine, _time).WaitAsync(hasRead: false, CancellationToken.None)
        );
        Engine.Open();
        HasStarted = true;
    }

    /// <summary>What a hosted service does before the node leaves.</summary>
    public Func<Task> Stopping { get; set; } = static () => Task.CompletedTask;

    /// <summary>The options of its hand-over.</summary>
    public ClusterOptions LeaveOptions { get; } = new();

    /// <summary>How long its host lets it hand over.</summary>
    public TimeSpan ShutdownTimeout { get; set; } = TimeSpan.FromSeconds(28);

    public async Task StopAsync()
    {
        await Stopping();
        var handOver = new HandOver(Engine, Store, LeaveOptions, _time, _logger);
        Engine.WarmStart?.Leave();
        await Membership.Loop.LeaveAsync(CancellationToken.None);
        if (Engine.WarmStart is not { KeepsEntries: true })
        {
            handOver.Begin();
        }

        await handOver.WaitAsync(ShutdownTimeout, CancellationToken.None);
        HasStopped = true;
        Messages.Stop();
        Engine.Close();
        for (var started = _time.GetTimestamp(); !Engine.IsIdle && _time.GetElapsedTime(started) < DrainTimeout; )
        {
            await Task.Delay(TimeSpan.FromMilliseconds(5), _time);
        }

        var isHandedOver = handOver.IsComplete;
        handOver.Report();
        await Membership.Loop.LeftAsync(CancellationToken.None);
        Engine.Stop();
        await Membership.Loop.DisposeAsync();
        await (Engine.WarmStart?.CloseAsync(isHandedOver) ?? Task.CompletedTask);
    }

    public async ValueTask<PeerReply> HandleAsync(NodeIdentity from, PeerRequest request, CancellationToken cancellationToken)
    {
        var stamped = (StampedRequest)request;
        if (stamped.IsRefused(_clock))
        {
            return StampingTransport.WrongClock;
        }

        if (IsTooBusyToTell && stamped.Request is StartStateRequest or SaveRequest)
        {
            await Task.Delay(2 * StartBarrier.ReplyTimeout, _time, CancellationToken.None);
        }

        var reply =
            Engine.Handle(from, stamped.Request) is { } answered ? await answered
            : IsReleased && stamped.Request is (PublishRequest or KeysChangedRequest or LastNumbersRequest)
                ? new PeerFault(FaultKind.Unsupported, "An unknown kind of request.")
            : Messages.Handle(stamped.Request) is { } heard ? heard
            : await Membership.HandleAsync(from, stamped.Request, cancellationToken);
        TraceKey(from, stamped.Request, reply);
        return new StampedReply(reply, _clock.Current);
    }

    /// <summary>DISTCACHE_KEY names a key whose way is to be seen in the trace.</summary>
    private static readonly string? TracedKey = Environment.GetEnvironmentVariable("DISTCACHE_KEY");

    private void Learn(MembershipView view)
    {
        if (TableDelay == TimeSpan.Zero)
        {
            Engine.Routing.Update(view);
            return;
        }

        _time.CreateTimer(_ => Engine.Routing.Update(view), null, TableDelay, Timeout.InfiniteTimeSpan);
    }

    private void TraceKey(NodeIdentity from, PeerRequest request, PeerReply reply)
    {
        if (TracedKey is null)
        {
            return;
        }

        var traced = Encoding.UTF8.GetBytes(TracedKey);
        var concerns = request switch
        {
            ReadRequest read => read.Key.Span.SequenceEqual(traced),
            WriteRequest write => write.Key.Span.SequenceEqual(traced),
            ReplicateRequest replicate => replicate.Entry.Key.Span.SequenceEqual(traced),
            ChangeRequest change => change.Key.Span.SequenceEqual(traced),
            ChangeCopyRequest copy => copy.Entry.Key.Span.SequenceEqual(traced),
            CompareRequest compare => compare.Held.Any(held => held.Key.Span.SequenceEqual(traced)),
            _ => reply is TransferReply transfer && transfer.Entries.Any(entry => entry.Key.Span.SequenceEqual(traced)),
        };
        if (concerns)
        {
            _trace($"{from.Name}: {request} {reply}, holds {Held(TracedKey)}");
        }
    }

    public async Task<bool> WriteAsync(string key, int? value, RemainingTime? life = null, int valueBytes = sizeof(int))
    {
        var remaining = value is null
            ? new RemainingTime((long)_options.TombstoneLifetime.TotalMilliseconds, 0, 0)
            : life ?? RemainingTime.Unlimited;
        var bytes = new byte[value is null ? 0 : valueBytes];
        BitConverter.TryWriteBytes(bytes, value ?? 0);
        var reply = await Engine.Writes.WriteAsync(
            Encoding.UTF8.GetBytes(key),
            value is null,
            remaining,
            new ReadOnlySequence<byte>(bytes),
            CancellationToken.None
        );
        return reply.Outcome == WriteOutcome.Acknowledged;
    }

    /// <summary>Whether anybody answered, and the value. With near copies every other read is one of a caller that keeps what it makes of the entry.</summary>
    public async Task<(bool Answered, int? Value)> ReadAsync(string key)
    {
        if (
            Near is not null
            && !HasStopped
            && _reads++ % 2 == 0
            && (await ReadKeptAsync(key) is var made && (made is not null || HasStopped))
        )
        {
            return (true, made);
        }

        var bytes = Encoding.UTF8.GetBytes(key);
        var slot = Slot.Of(bytes);
        if (Engine.Reads.CanReadLocally(slot))
        {
            var outcome = Engine.Reads.ReadLocal(bytes, _room, renew: true, out _, out _);
            return (true, outcome == LookupOutcome.Hit ? BitConverter.ToInt32(_room) : null);
        }

        if (Engine.Reads.ReadNear(bytes, slot, _room, out _, out _, out _) == LookupOutcome.Hit)
        {
            NearHits++;
            return (true, BitConverter.ToInt32(_room));
        }

        var reply = await Engine.Reads.ReadAsync(bytes, Slot.Of(bytes), renew: true, withValue: true, CancellationToken.None);
        int? found = reply?.Outcome == ReadOutcome.Hit ? BitConverter.ToInt32(reply.Value.Span) : null;
        reply?.Release();
        return (reply is not null, found);
    }

    private async Task<int?> ReadKeptAsync(string key)
    {
        if (
            _kept.TryGetValue(key, out var kept)
            && Now < kept.Until
            && Engine.Entries.IsCurrent(kept.Ticket, _time.GetTimestamp(), ref kept.ReportedRound)
        )
        {
            _kept[key] = kept;
            KeptHits++;
            return kept.Made;
        }

        if (await Engine.Entries.ReadAsync(Encoding.UTF8.GetBytes(key), CancellationToken.None) is not { } entry)
        {
            return null;
        }

        var made = BitConverter.ToInt32(entry.Value.Span);
        if (entry.Remaining.Window == 0)
        {
            _kept[key] = (made, entry.Remaining.ToExpiration(Now).AbsoluteAt, entry.Ticket, -1);
        }

        return made;
    }

    private long Now => _time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>As a caller's get: a use of an entry with a sliding window is told to its other owners.</summary>
    public async Task UseAsync(string key)
    {
        var bytes = Encoding.UTF8.GetBytes(key);
        var slot = Slot.Of(bytes);
        if (Engine.Reads.CanReadLocally(slot))
        {
            Engine.Reads.ReadLocal(bytes, _room, renew: true, out _, out _);
            return;
        }

        (await Engine.Reads.ReadAsync(bytes, Slot.Of(bytes), renew: true, withValue: true, CancellationToken.None))?.Release();
    }

    /// <summary>Removes all keys with this prefix, and returns the members that have not confirmed it.</summary>
    public async Task<string[]> ClearAsync(string prefix) =>
        [
            .. (await Engine.Cleaner.ClearAsync(Encoding.UTF8.GetBytes(prefix), CancellationToken.None)).Select(static member =>
                member.Name.ToString()
            ),
        ];

    /// <summary>This node's own copy is used, and nobody told.</summary>
    public bool Use(string key) => Store.Read(Encoding.UTF8.GetBytes(key), _room, renew: true, out _, out _) == LookupOutcome.Hit;

    /// <summary>The near copy that this node would answer from; null if there is none.</summary>
    public (EntryVersion Version, int? Value)? HeldNear(string key)
    {
        var bytes = Encoding.UTF8.GetBytes(key);
        return Near is not null && Engine.Near!.Read(bytes, Slot.Of(bytes), _room, out var info, out _, out _) == LookupOutcome.Hit
            ? (info.Version, BitConverter.ToInt32(_room))
            : null;
    }

    /// <summary>What this node itself holds: a value, or none for a tombstone; null for nothing.</summary>
    public (EntryVersion Version, int? Value)? Held(string key)
    {
        return Store.Read(Encoding.UTF8.GetBytes(key), _room, renew: false, out var info, out _) switch
        {
            LookupOutcome.Hit => (info.Version, BitConverter.ToInt32(_room)),
            LookupOutcome.Tombstone => (info.Version, null),
            _ => null,
        };
    }

    public override string ToString() =>
        $"{Membership}, table {Engine.Routing.Current.SlotMap.Hash:x8}{(Engine.Routing.Current.Import.IsComplete ? "" : ", importing")}{(Engine.WarmStart?.Progress is { } progress ? $", {progress}" : "")}";
}
