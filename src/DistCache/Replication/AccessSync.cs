using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Storage;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// Tells the other owners and the temporary replicas, in batches, which entries are read here.
/// <list type="bullet">
/// <item>Of an entry with sliding expiration, the first use in each tenth of its window. After a fail-over it may expire up to a tenth of its
/// window early, and never late. Owners that were away get these uses later: see <see cref="CatchUpAsync"/>.</item>
/// <item>Of all others a sample, so that the hot set survives a fail-over: a replica without reads would evict just the hottest entries. It
/// is sent once, since an entry that is read often is in one of the next samples.</item>
/// </list>
/// </summary>
/// <remarks>
/// The sample has the first reads of each batch. Taking every n-th read instead would need a counter that all readers write to, and the
/// messages would grow with the load.
/// </remarks>
internal sealed class AccessSync(RoutingManager ownership, EntryStore memory, PeerClient calls, BackgroundTasks tasks, TimeProvider time, ReplicationOptions options)
{
    /// <summary>How long uses are collected before they are sent. This is short against a tenth of any window that waits for it.</summary>
    public static readonly TimeSpan BatchDelay = TimeSpan.FromMilliseconds(200);

    /// <summary>The number of reads in a sample; further ones only check a flag.</summary>
    public const int MaximumSample = 256;

    /// <summary>The total length of the keys in a sample, so that the message does not count as a large one.</summary>
    private const int MaximumSampleBytes = 32 << 10;

    private const int PartsOfWindow = 10;

    /// <summary>Each use of an entry with a shorter window than this is sent at once. In milliseconds.</summary>
    private const long ShortWindow = 10_000;

    /// <summary>The number of uses of entries with sliding expiration that are sent at once.</summary>
    private const int MaximumBatch = 1_024;

    /// <summary>A member may have been silent for this long before it is declared dead. In milliseconds.</summary>
    private const long SilenceBeforeDeath = 60_000;

    /// <summary>How often this node checks whether an owner that missed uses is back.</summary>
    private static readonly TimeSpan CatchUpInterval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan PauseAfterPage = TimeSpan.FromMilliseconds(50);

    /// <summary>Since when each member may have missed uses. That is enough, since the entries know when they were last used.</summary>
    private readonly ConcurrentDictionary<NodeIdentity, long> _missedSince = new();
    private readonly Lock _lock = new();
    private List<Use> _gathered = [];
    private int _sampled;
    private int _sampledBytes;
    private volatile bool _isSampleFull;

    public void Start() => _ = tasks.RepeatAsync("SlidingExpirationCatchUp", CatchUpInterval, CatchUpAsync);

    /// <summary>A dead member misses all uses from now on, and has missed those just before.</summary>
    public void Follow(MembershipView view)
    {
        foreach (var member in view.Members.Where(static member => member.State == MemberState.Dead))
        {
            _missedSince.TryAdd(member.Record.Identity, Now - SilenceBeforeDeath);
        }
    }

    /// <summary>Records a use of an entry; <paramref name="before"/> is its state before that use.</summary>
    public void Used(ReadOnlySpan<byte> key, in EntryInfo before)
    {
        var window = before.Expiration.Window;
        var isSample = window == 0;
        if (isSample && _isSampleFull)
        {
            return;
        }

        var routing = ownership.Current;
        var now = isSample ? 0 : Now;
        if (isSample ? routing.IsAlone : IsTold(before, now))
        {
            return;
        }

        if (!isSample)
        {
            memory.Journal?.Used(key, before.Version, now);
        }

        if (routing.Table.OwnerCount < 2 && !routing.HasTemporaryReplicas && (routing.IsAlone || routing.Table.Owners(Slot.Of(key))[0] == routing.SelfIndex))
        {
            // This node is the only owner. The use of a near copy is told also where there are no replicas.
            return;
        }

        bool isFirst;
        bool isFull;
        lock (_lock)
        {
            _gathered.Add(new Use(key.ToArray(), before.Version, now, isSample));
            isFirst = _gathered.Count == 1;
            _sampled += isSample ? 1 : 0;
            _sampledBytes += isSample ? key.Length : 0;
            _isSampleFull = _sampled >= MaximumSample || _sampledBytes >= MaximumSampleBytes;
            isFull = _gathered.Count - _sampled >= MaximumBatch;
        }

        if (isFull || (!isSample && window < ShortWindow))
        {
            Send();
        }
        else if (isFirst)
        {
            // The message does not belong to the caller that happened to be the first: do not pass on its execution context.
            using (ExecutionContext.SuppressFlow())
            {
                _ = SendLaterAsync();
            }
        }
    }

    /// <summary>Applies the uses that another node has seen.</summary>
    public Ack Handle(TouchRequest request)
    {
        foreach (var renewal in request.Renewals)
        {
            memory.Renew(renewal.Key.Span, renewal.Version, Now - Math.Max(0, renewal.Idle));
        }

        return Ack.Instance;
    }

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>
    /// An earlier use in this part of the window was sent. If it was in this very millisecond, it was most likely by the same read, which has
    /// found that its value needs a larger buffer.
    /// </summary>
    private static bool IsTold(in EntryInfo before, long now)
    {
        var window = before.Expiration.Window;
        return before.LastAccess == now || (window >= ShortWindow && before.LastAccess / (window / PartsOfWindow) == now / (window / PartsOfWindow));
    }

    private async Task SendLaterAsync()
    {
        await Task.Delay(BatchDelay, time).ConfigureAwait(false);
        Send();
    }

    private void Send()
    {
        List<Use> batch;
        lock (_lock)
        {
            batch = _gathered;
            (_gathered, _sampled, _sampledBytes, _isSampleFull) = ([], 0, 0, false);
        }

        var routing = ownership.Current;
        foreach (var (holder, uses) in routing.ByHolder(batch, static use => Slot.Of(use.Key)))
        {
            // The store has recorded each use a little earlier than this class, but within the time of the read.
            if (uses.Where(static use => !use.IsSample).ToList() is [var first, ..] sliding)
            {
                _ = TryTellAsync(holder, sliding, since: first.At - (long)options.Timeout.TotalMilliseconds, routing);
            }

            // Sent without the circuit breaker: no caller waits for the reply, so a missing one must not mark the owner as failed.
            if (uses.Where(static use => use.IsSample).ToList() is { Count: > 0 } sample && calls.IsUsable(holder))
            {
                _ = calls.SendAsync(holder.Address, RequestFor(sample), options.Timeout, CancellationToken.None).AsTask();
            }
        }
    }

    /// <summary>
    /// Tells owners that were away which entries with sliding expiration were used meanwhile, as soon as they are in the slot map again. They
    /// have the entries in the same version, so nothing else would update them, and their copies would expire early.
    /// </summary>
    private async Task CatchUpAsync()
    {
        // In a fixed order, so that a simulation can be replayed.
        foreach (var identity in _missedSince.Keys.OrderBy(static identity => identity.Name))
        {
            var routing = ownership.Current;
            if (routing.View.Find(identity.Name) is not { } owner || owner.Record.Identity != identity)
            {
                // The member is forgotten, or has a new incarnation, which imports everything.
                _missedSince.TryRemove(identity, out _);
            }
            else if (routing.Knows(identity) && calls.IsUsable(owner) && _missedSince.TryRemove(identity, out var since))
            {
                var pages = ScanPage<Use>.Scan(
                    memory,
                    RoutingSnapshot.SlotsOf(owner, routing.Table, routing.OwnSlots()),
                    (_, info) => info.Expiration.Window > 0 && !info.IsTombstone && info.LastAccess >= since,
                    static (key, info) => new(key, info.Version, info.LastAccess));
                foreach (var (uses, _) in pages)
                {
                    if (uses.Count > 0 && !await TryTellAsync(owner, uses, since, routing).ConfigureAwait(false))
                    {
                        break;
                    }

                    await Task.Delay(PauseAfterPage, time).ConfigureAwait(false);
                    tasks.Stopping.ThrowIfCancellationRequested();
                }
            }
        }
    }

    /// <summary>If the member does not confirm the uses, it later gets all from <paramref name="since"/> on.</summary>
    private async Task<bool> TryTellAsync(Member holder, List<Use> uses, long since, RoutingSnapshot routing)
    {
        if (calls.IsUsable(holder) && await calls.SendAsync(holder, RequestFor(uses), routing, options.Timeout, CancellationToken.None).ConfigureAwait(false) is Ack)
        {
            return true;
        }

        _missedSince.AddOrUpdate(holder.Record.Identity, since, (_, before) => Math.Min(before, since));
        return false;
    }

    private TouchRequest RequestFor(List<Use> uses) => new(uses.ConvertAll(use => new Renewal(use.Key, use.Version, use.IsSample ? 0 : Math.Max(0, Now - use.At))));

    private readonly record struct Use(byte[] Key, EntryVersion Version, long At, bool IsSample = false);
}
