using System.Collections.Concurrent;
using DistCache.Membership;
using DistCache.Storage;
using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// Tells an owner that was away which entries with sliding expiration were used meanwhile, as soon as it is in the slot map again. It has
/// them in the same version, so nothing else would update it, and its copies would expire early. Only the time since when it may have
/// missed uses is remembered here; the entries know when they were last used.
/// </summary>
internal sealed class SlidingExpirationCatchUp(RoutingManager ownership, EntryStore memory, PeerClient calls, BackgroundTasks tasks, TimeProvider time, ReplicationOptions options)
{
    /// <summary>How often this node checks whether such an owner is back.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>A member may have been silent for this long before it is declared dead.</summary>
    private static readonly TimeSpan SilenceBeforeDeath = TimeSpan.FromMinutes(1);

    /// <summary>The pause after each batch.</summary>
    private static readonly TimeSpan BatchPause = TimeSpan.FromMilliseconds(50);

    private readonly ConcurrentDictionary<NodeIdentity, long> _since = new();

    public void Start() => _ = tasks.RepeatAsync(nameof(SlidingExpirationCatchUp), Interval, TellAllAsync);

    /// <summary>The owner may have missed uses since this time, in milliseconds of this node's clock.</summary>
    public void Note(NodeIdentity owner, long since) => _since.AddOrUpdate(owner, since, (_, before) => Math.Min(before, since));

    /// <summary>A dead member misses all uses from now on, and has missed those just before.</summary>
    public void Follow(MembershipView view)
    {
        foreach (var member in view.Members.Where(static member => member.State == MemberState.Dead))
        {
            _since.TryAdd(member.Record.Identity, Now - (long)SilenceBeforeDeath.TotalMilliseconds);
        }
    }

    private long Now => time.GetUtcNow().ToUnixTimeMilliseconds();

    private async Task TellAllAsync()
    {
        // In a fixed order, so that a simulation can be replayed.
        foreach (var identity in _since.Keys.OrderBy(static identity => identity.Name))
        {
            await TellAsync(identity, ownership.Current).ConfigureAwait(false);
        }
    }

    private async ValueTask TellAsync(NodeIdentity identity, RoutingSnapshot routing)
    {
        if (routing.View.Find(identity.Name) is not { } owner || owner.Record.Identity != identity)
        {
            // The member is forgotten, or has a new incarnation, which imports everything.
            _since.TryRemove(identity, out _);
            return;
        }

        if (!routing.Knows(identity) || !calls.IsUsable(owner) || !_since.TryRemove(identity, out var since))
        {
            return;
        }

        var cursor = default(ScanCursor);
        var shared = RoutingSnapshot.SlotsOf(owner, routing.Table, routing.OwnSlots());
        for (var isEnd = shared.IsEmpty; !isEnd;)
        {
            var now = Now;
            var batch = new ScanPage<Renewal>((_, info) => info.Expiration.Window > 0 && !info.IsTombstone && info.LastAccess >= since,
                (key, info, _) => new Renewal(key, info.Version, Math.Max(0, now - info.LastAccess)));
            isEnd = memory.Visit(shared!, ref cursor, batch);
            if (batch.Entries.Count > 0)
            {
                var touch = new TouchRequest(batch.Entries);
                if (await calls.SendAsync(owner, touch, routing, options.Timeout, tasks.Stopping).ConfigureAwait(false) is not Ack)
                {
                    Note(identity, since);
                    return;
                }
            }

            await Task.Delay(BatchPause, time, CancellationToken.None).ConfigureAwait(false);
        }
    }
}
