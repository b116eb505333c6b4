using DistCache.Entries;
using DistCache.Membership;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>
/// Removes all entries whose keys begin with a prefix, or all objects with a tag, on all members at once.
/// <list type="number">
/// <item>Each member is asked for its clock. The owners of an acknowledged write have seen its version, so this node's clock is above it then.</item>
/// <item>Each member is told the prefix, with a version above all of these. It serves no older entry from now on, and accepts none.</item>
/// <item>A member that does not answer is told every second by all that know, until it has answered. One that joins asks them first.</item>
/// </list>
/// </summary>
internal sealed class PrefixCleaner(
    RoutingManager routingManager,
    EntryStore store,
    NearCopies nearCopies,
    PeerClient peerClient,
    WriteOrder order,
    HybridClock clock,
    BackgroundTasks tasks,
    ReplicationOptions options
)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>Fits into a message of the data channel, with a prefix of any length more.</summary>
    private const int BatchBytes = 48 << 10;

    /// <summary>What a clear takes besides its prefix, at most.</summary>
    private const int ClearBytes = 24;

    /// <summary>The number of the last clear that each member has confirmed, with all before it.</summary>
    private Dictionary<NodeIdentity, long> _confirmed = [];

    /// <summary>Raised for each prefix that this node has cleared, for a caller or because another member said so.</summary>
    public event Action<ReadOnlySpan<byte>>? Cleared;

    public void Start() => _ = tasks.RepeatAsync(nameof(PrefixCleaner), Interval, TellAllAsync);

    /// <summary>Removes what was acknowledged before the call. Returns the members that have not confirmed it in time.</summary>
    public Task<IReadOnlyList<Member>> ClearAsync(ReadOnlyMemory<byte> prefix, CancellationToken cancellationToken) =>
        ClearAsync([prefix], cancellationToken);

    /// <summary>The same for several prefixes, or tags.</summary>
    public async Task<IReadOnlyList<Member>> ClearAsync(IEnumerable<ReadOnlyMemory<byte>> prefixes, CancellationToken cancellationToken)
    {
        await order.WaitForAllAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        await AskAllAsync(new ClearRequest([]), cancellationToken).ConfigureAwait(false);
        var version = new EntryVersion(clock.Next(), routingManager.Current.Origin);
        HashSet<Member> silent = [];
        foreach (var batch in InBatches(prefixes.Select(prefix => new PrefixClear(prefix, version)), static clear => clear.Prefix))
        {
            batch.ForEach(clear => Apply(clear));
            silent.UnionWith(await AskAllAsync(new ClearRequest(batch), cancellationToken).ConfigureAwait(false));
        }

        return [.. silent];
    }

    /// <summary>Asks the other members what was cleared, before this node answers its first caller.</summary>
    public Task LearnAsync(CancellationToken cancellationToken) =>
        Task.WhenAll(routingManager.Current.Others.Select(member => LearnAsync(member, cancellationToken)));

    public ClearReply Handle(ClearRequest request)
    {
        foreach (var clear in request.Clears)
        {
            Apply(clear);
        }

        return ClearReply.Instance;
    }

    public ClearedReply Handle(ClearedRequest request)
    {
        var next = InBatches(store.Cleared.Since(request.After), static clear => clear.Clear.Prefix).FirstOrDefault();
        return next is null
            ? new ClearedReply([], request.After)
            : new ClearedReply([.. next.Select(static clear => clear.Clear)], next[^1].Number);
    }

    private static IEnumerable<List<T>> InBatches<T>(IEnumerable<T> clears, Func<T, ReadOnlyMemory<byte>> prefixOf)
    {
        List<T> batch = [];
        var bytes = 0;
        foreach (var clear in clears)
        {
            batch.Add(clear);
            bytes += prefixOf(clear).Length + ClearBytes;
            if (bytes >= BatchBytes)
            {
                yield return batch;
                (batch, bytes) = ([], 0);
            }
        }

        if (batch.Count > 0)
        {
            yield return batch;
        }
    }

    private void Apply(in PrefixClear clear)
    {
        if (RemovedTags.IsRecord(clear.Prefix.Span))
        {
            store.Cleared.Add(clear);
            return;
        }

        var isNews = store.Clear(clear);

        // Later: until then what is read may be an entry that goes. And also if it is no news, since another thread may be between both.
        nearCopies.Clear(clear);
        if (isNews)
        {
            Cleared?.Invoke(clear.Prefix.Span);
        }
    }

    /// <summary>A member that does not answer tells this node later.</summary>
    private async Task LearnAsync(Member member, CancellationToken cancellationToken)
    {
        var reply = await SendAsync(member, new ClearedRequest(0), cancellationToken).ConfigureAwait(false);
        while (reply is ClearedReply { Clears.Count: > 0, Last: var last } cleared)
        {
            Handle(new ClearRequest(cleared.Clears));
            reply.Release();
            reply = await SendAsync(member, new ClearedRequest(last), cancellationToken).ConfigureAwait(false);
        }

        reply.Release();
    }

    /// <summary>Returns the members that have not answered.</summary>
    private async Task<IEnumerable<Member>> AskAllAsync(ClearRequest request, CancellationToken cancellationToken)
    {
        var others = routingManager.Current.Others;
        var replies = await Task.WhenAll(others.Select(member => SendAsync(member, request, cancellationToken))).ConfigureAwait(false);
        return others.Where((_, i) => replies[i] is not ClearReply);
    }

    /// <summary>Tells each member what it may not have heard.</summary>
    private async Task TellAllAsync()
    {
        if (store.Cleared is not { IsEmpty: true, Tags.IsEmpty: true })
        {
            _confirmed = (await Task.WhenAll(routingManager.Current.Others.Select(TellAsync)).ConfigureAwait(false)).ToDictionary();
        }
    }

    /// <summary>Returns the number of the last clear that the member has confirmed.</summary>
    private async Task<(NodeIdentity Member, long Confirmed)> TellAsync(Member member)
    {
        var confirmed = _confirmed.GetValueOrDefault(member.Record.Identity);
        foreach (var batch in InBatches(store.Cleared.Since(confirmed), static clear => clear.Clear.Prefix))
        {
            if (
                await SendAsync(member, new ClearRequest([.. batch.Select(static clear => clear.Clear)]), tasks.Stopping)
                    .ConfigureAwait(false)
                is not ClearReply
            )
            {
                break;
            }

            confirmed = batch[^1].Number;
        }

        return (member.Record.Identity, confirmed);
    }

    private Task<PeerReply> SendAsync(Member member, PeerRequest request, CancellationToken cancellationToken) =>
        peerClient.SendAsync(member, request, routingManager.Current, options.Timeout, cancellationToken).AsTask();
}
