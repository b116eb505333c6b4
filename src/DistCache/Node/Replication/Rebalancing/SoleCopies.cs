using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// The entries of a leaving node that no staying owner has, as when the node before it has stopped in the middle of its drain. Only these
/// entries are lost when the node's time is up. The new owners fetch them first: see <see cref="ImportPipeline"/>. Releases up to 0.5 do
/// not, so while such a member stays, this node sends these entries before all others, and each to just one owner.
/// </summary>
internal sealed class SoleCopies(NodeContext context, SlotSync sync, LaggingMembers lagging, HintedHandoff hints)
{
    /// <summary>
    /// An offer has few values in flight, so small values fill the link only with several offers at once. Without a tier the imports soon
    /// go on, and fill the link themselves.
    /// </summary>
    private const int MaximumOffers = 8;

    /// <summary>Values of this size need only one offer at a time.</summary>
    private const int LargeValueBytes = 32 << 10;

    /// <summary>Each offer begins with a comparison, which is small beside this many values.</summary>
    private const int EntriesPerOffer = 64;

    private volatile Pass? _last;
    private volatile Task _sending = Task.CompletedTask;
    private long _progress;

    /// <summary>Rises while entries are found at other owners or are sent to them.</summary>
    public long Progress => Volatile.Read(ref _progress);

    /// <summary>Sends the sole copies in these slots. False if that should be tried again before other entries are sent.</summary>
    public async Task<bool> TrySendAsync(SlotSet slots, RoutingSnapshot routing)
    {
        if (AreAllSent(routing) || !routing.OtherServers.Any(member => Stays(member) && IsOfEarlierRelease(member)))
        {
            return true;
        }

        var (pass, end) = (new Pass(routing), new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        _sending = end.Task;
        try
        {
            if (!await TrySendAsync(sync.Scan(slots, context.Store.IsUrgent), pass).ConfigureAwait(false))
            {
                return false;
            }

            if (context.Store.Tier is null)
            {
                end.SetResult();
            }

            if (!await TrySendAsync(sync.Scan(slots, (key, info) => !context.Store.IsUrgent(key, info)), pass).ConfigureAwait(false))
            {
                return false;
            }
        }
        finally
        {
            end.TrySetResult();
        }

        _last = pass;
        return pass.Unsent == 0 || (pass.Sent == 0 && !pass.LacksAnswers);
    }

    /// <summary>
    /// Delays a batch of another node's import while sole copies are sent. An import takes all entries, and would use the link and the disk
    /// for those that are safe already. Without a tier it waits only for the urgent entries.
    /// </summary>
    public async ValueTask GiveWayAsync() =>
        await context
            .Time.Rejoin(_sending)
            .WaitAsync(context.Replication.Timeout, context.Time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>Counts the values on this node of which no staying owner confirms a copy within the time limit.</summary>
    public async Task<long> CountAsync(TimeSpan limit)
    {
        var (pass, startedAt, slots) = (new Pass(context.Routing.Current), context.Time.GetTimestamp(), context.Store.HeldSlots());
        if (slots.IsEmpty || AreAllSent(pass.Routing))
        {
            return 0;
        }

        // A large node cannot ask for each key in time. So it leaves out the slots that a staying member has completely.
        var doubtful = slots.Except(await FindCompleteSlotsAsync(pass.Routing, limit / 2).ConfigureAwait(false));
        var statistics = context.Store.Statistics;
        var (count, unasked) = (0L, Math.Min(context.Store.CountIn(doubtful), statistics.Entries - statistics.Tombstones));
        foreach (var (entries, _) in sync.Scan(doubtful, static (_, info) => !info.IsTombstone))
        {
            var left = limit - context.Time.GetElapsedTime(startedAt);
            if (left <= TimeSpan.Zero)
            {
                return count + Math.Max(0, unasked);
            }

            count += (await FindAsync(entries, pass, left).ConfigureAwait(false)).Sole.Count;
            unasked -= entries.Count;
        }

        return count;
    }

    /// <summary>A member that has missed writes does not know what it lacks.</summary>
    private async Task<SlotSet> FindCompleteSlotsAsync(RoutingSnapshot routing, TimeSpan timeout)
    {
        var request = new SlotInventoryRequest(routing.SlotMap.Hash);
        var asked = routing
            .OtherServers.Where(member => Stays(member) && lagging.Find(member.Record.Identity) is null && !hints.HasHintsFor(member))
            .Select(member => context.PeerClient.SendAsync(member.Address, request, timeout, default).AsTask());
        var replies = await Task.WhenAll(asked).ConfigureAwait(false);
        return [.. replies.OfType<SlotInventoryReply>().SelectMany(static reply => reply.Complete ?? [])];
    }

    /// <summary>An owner that has died or begun to leave since the last pass may have had the other copy.</summary>
    private bool AreAllSent(RoutingSnapshot routing) =>
        _last is { Unsent: 0 } last && last.Routing.Epoch == routing.Epoch && !Staying(last.Routing).Except(Staying(routing)).Any();

    private static IEnumerable<NodeIdentity> Staying(RoutingSnapshot routing) =>
        routing.OtherServers.Where(Stays).Select(static member => member.Record.Identity);

    private static bool Stays(Member member) => member is { IsLive: true, State: not MemberState.Leaving };

    /// <summary>False if the routing epoch has changed.</summary>
    private async Task<bool> TrySendAsync(IEnumerable<(List<KeyVersion> Entries, bool IsLast)> pages, Pass pass)
    {
        foreach (var (entries, _) in pages)
        {
            if (context.Routing.Current.Epoch != pass.Routing.Epoch)
            {
                return false;
            }

            await SendPageAsync(entries, pass).ConfigureAwait(false);
        }

        return true;
    }

    private async Task SendPageAsync(List<KeyVersion> entries, Pass pass)
    {
        var (sole, answers) = await FindAsync(entries, pass, context.Replication.Timeout).ConfigureAwait(false);

        // The owners share one work queue, so that all their disks are busy and a faster owner takes more entries.
        var unsent = new ConcurrentDictionary<KeyVersion, bool>(sole.Select(static entry => KeyValuePair.Create(entry, true)));
        var offers =
            context.Store.Tier is null || sole.Count == 0 ? 1 : Math.Clamp(LargeValueBytes / (1 + sole.Max(LengthOf)), 1, MaximumOffers);
        await Task.WhenAll(
                answers
                    .Select(static answer => (answer.Owner, Lacking: new ConcurrentQueue<KeyVersion>(answer.Lacking)))
                    .SelectMany(answer => Enumerable.Range(0, offers).Select(_ => OfferAsync(answer.Owner, answer.Lacking, unsent, pass)))
            )
            .ConfigureAwait(false);
        pass.Sent += sole.Count - unsent.Count;
        pass.Unsent += unsent.Count;
        if (_last?.Routing.Epoch != pass.Routing.Epoch)
        {
            // Finding the same entries again in a later pass is no progress.
            Interlocked.Add(ref _progress, entries.Count - sole.Count);
        }
    }

    /// <summary>Returns the entries that no owner has confirmed, and what each answering owner lacks.</summary>
    private async Task<(HashSet<KeyVersion> Sole, List<(Member Owner, List<KeyVersion> Lacking)> Answers)> FindAsync(
        List<KeyVersion> entries,
        Pass pass,
        TimeSpan timeout
    )
    {
        var routing = pass.Routing;
        var asked = routing
            .ByHolder(entries, static entry => Slot.Of(entry.Key.Span))
            .Where(share => Stays(share.Key) && !pass.Unresponsive.Contains(share.Key))
            .ToList();
        var requests = asked.Select(share =>
            context
                .PeerClient.SendAsync(share.Key, new CompareRequest(share.Value, routing.SlotMap.Hash), routing, timeout, default)
                .AsTask()
        );
        var (sole, answers) = (entries.ToHashSet(), new List<(Member, List<KeyVersion>)>());
        foreach (var ((owner, share), reply) in asked.Zip(await Task.WhenAll(requests).ConfigureAwait(false)))
        {
            if (reply is CompareReply { IsOwner: true } compared)
            {
                var lacking = compared.Lacking.ToHashSet();
                sole.ExceptWith(share.Where((_, position) => !lacking.Contains(position)));
                answers.Add((owner, [.. share.Where((_, position) => lacking.Contains(position))]));
            }
            else if (reply is PeerFault && !IsUsable(owner))
            {
                pass.Unresponsive.Add(owner);
            }
        }

        pass.LacksAnswers |= answers.Count < asked.Count;
        return (sole, answers);
    }

    /// <summary>Sends an owner the entries that it lacks and that no other offer has taken. Puts back those that it rejects.</summary>
    private async Task OfferAsync(
        Member owner,
        ConcurrentQueue<KeyVersion> lacking,
        ConcurrentDictionary<KeyVersion, bool> unsent,
        Pass pass
    )
    {
        while (!lacking.IsEmpty && context.Routing.IsCurrent(pass.Routing) && IsUsable(owner))
        {
            List<KeyVersion> taken = [];
            while (taken.Count < EntriesPerOffer && lacking.TryDequeue(out var entry))
            {
                if (unsent.TryRemove(entry, out _))
                {
                    taken.Add(entry);
                }
            }

            var offer = await sync.OfferAsync(owner, taken, pass.Routing).ConfigureAwait(false);
            List<KeyVersion> refused = [.. offer.Lacking, .. offer.Refused];
            Interlocked.Add(ref _progress, taken.Count - refused.Count);
            foreach (var entry in refused)
            {
                unsent[entry] = true;
            }
        }
    }

    private bool IsOfEarlierRelease(Member member) =>
        context.PeerClient.FeaturesOf(member)?.HasFlag(PeerFeatures.SelectiveTransfers) == false;

    private bool IsUsable(Member owner) => context.Routing.Current.View.Find(owner.Name) is { } now && context.PeerClient.IsUsable(now);

    private int LengthOf(KeyVersion entry) =>
        context.Store.Read(entry.Key.Span, [], renew: false, out _, out var length) == LookupOutcome.Miss ? 0 : length;

    /// <summary>One scan of this node's entries.</summary>
    private sealed record Pass(RoutingSnapshot Routing)
    {
        /// <summary>The owners that are not asked again, because each page would wait for them.</summary>
        public List<Member> Unresponsive { get; } = [];

        public bool LacksAnswers { get; set; }

        public long Sent { get; set; }

        public long Unsent { get; set; }
    }
}
