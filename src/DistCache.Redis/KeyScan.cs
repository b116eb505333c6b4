using DistCache.Entries;
using DistCache.Hosting;
using DistCache.Protocol;
using DistCache.Redis.Values;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Redis;

/// <summary>
/// Finds keys, owner after owner. Each shows those that it leads. A cursor has 53 bits, so that a number of JavaScript holds it:
/// <code>
/// tag (15) │ the position in the owner's memory without its last 10 bits (38)
/// </code>
/// The tag counts the owners from a hash of the slot map on. With another slot map it almost certainly names none, so the scan fails instead of omitting keys.
/// </summary>
internal static class KeyScan
{
    private const int TagShift = 38;

    /// <summary>Tags begin with 1, because the cursor 0 is the start and the end.</summary>
    private const ulong Tags = (1 << 15) - 1;

    /// <summary>Without them a page begins a little early, and rarely repeats a key, which Redis may too.</summary>
    private const int DroppedBits = 10;

    /// <summary>Another node sends its entries with their values.</summary>
    private const int TransferBytes = 256 << 10;

    /// <param name="node">This node.</param>
    /// <param name="cursor">0, or what the last call has returned.</param>
    /// <param name="count">About so many keys.</param>
    /// <param name="pattern">What the keys look like; null for all.</param>
    /// <param name="type">The type of their values; null for all.</param>
    /// <param name="ports">The Redis ports, if the client scans each of them; null to go over all nodes.</param>
    /// <returns>The next cursor, 0 at the end, and the keys.</returns>
    public static async ValueTask<(ulong Cursor, List<ReadOnlyMemory<byte>> Keys)> RunAsync(
        Node node,
        ulong cursor,
        int count,
        GlobPattern? pattern,
        string? type,
        ClusterMap? ports
    )
    {
        var routing = node.Engine.Routing.Current;
        var owners = ports?.ScannedHere(routing) ?? [.. Enumerable.Range(0, routing.Owners.Length)];
        var firstTag =
            owners.Aggregate(routing.SlotMap.Hash, (hash, owner) => StableHash.Mix(hash ^ routing.Owners[owner].Record.Identity.Origin))
            % Tags;
        var turn = cursor == 0 ? 0 : (int)(((cursor >> TagShift) + Tags - 1 - firstTag) % Tags);
        if (turn >= owners.Length)
        {
            return cursor == 0
                ? (0, [])
                : throw new Protocol.RedisException("ERR the members have changed since this cursor was returned: begin the scan again");
        }

        var start = cursor & ((1UL << TagShift) - 1);
        var (position, isEnd, keys) = (start << DroppedBits, false, new List<ReadOnlyMemory<byte>>());
        while (!isEnd && position >> DroppedBits == start)
        {
            var filter = new Filter(count, pattern, type);
            (position, isEnd) = await VisitAsync(node, routing, owners[turn], position, filter).ConfigureAwait(false);
            keys.AddRange(filter.Keys);
        }

        (turn, position) = isEnd ? (turn + 1, 0) : (turn, position);
        var tag = 1 + ((firstTag + (ulong)turn) % Tags);
        return (turn == owners.Length ? 0 : (tag << TagShift) | (position >> DroppedBits), keys);
    }

    /// <summary>The entries that this node leads.</summary>
    public static long CountOwn(Node node)
    {
        var routing = node.Engine.Routing.Current;
        var (counter, cursor) = (new Filter(int.MaxValue, null, null) { IsCountOnly = true }, default(ScanCursor));
        node.Store.Visit(LedBy(routing, routing.SelfIndex), ref cursor, counter);
        return counter.Count;
    }

    private static async ValueTask<(ulong Position, bool IsEnd)> VisitAsync(
        Node node,
        RoutingSnapshot routing,
        int owner,
        ulong position,
        Filter filter
    )
    {
        if (owner == routing.SelfIndex)
        {
            var scan = new ScanCursor(position);
            var isEnd = node.Store.Visit(LedBy(routing, owner), ref scan, filter);
            return (scan.Position, isEnd);
        }

        var request = new TransferRequest(LedBy(routing, owner), position, TransferBytes);
        var reply = await node
            .Engine.PeerClient.SendAsync(routing.Owners[owner], request, routing, node.Options.Replication.Timeout, CancellationToken.None)
            .ConfigureAwait(false);
        if (reply is not TransferReply part || (!part.IsEnd && part.Cursor == position))
        {
            reply.Release();
            throw new Protocol.RedisException($"ERR {routing.Owners[owner].Name} did not answer: begin the scan again");
        }

        foreach (var entry in part.Entries.Where(static entry => !entry.Flags.HasFlag(EntryFlags.Tombstone)))
        {
            filter.Add(entry.Key.Span, () => RedisValue.Read(entry.Value));
        }

        reply.Release();
        return (part.Cursor, part.IsEnd);
    }

    private static SlotSet LedBy(RoutingSnapshot routing, int index)
    {
        var slots = new SlotSet();
        for (var number = 0; number < Slot.Count; number++)
        {
            if (routing.SlotMap.Owners(new Slot(number))[0] == index)
            {
                slots.Add(new Slot(number));
            }
        }

        return slots;
    }

    private sealed class Filter(int count, GlobPattern? pattern, string? type) : IScanVisitor
    {
        /// <summary>Entries that do not match take time too.</summary>
        private int _seen;

        public List<ReadOnlyMemory<byte>> Keys { get; } = [];

        public bool IsCountOnly { get; init; }

        public long Count { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, in EntryInfo info, StoredValue value)
        {
            if (_seen == count)
            {
                return false;
            }

            _seen++;
            if (!info.IsTombstone)
            {
                var bytes = type is null ? null : value.ToArray();
                Add(key, () => RedisValue.Read(bytes));
            }

            return true;
        }

        public void Add(ReadOnlySpan<byte> key, Func<RedisValue> read)
        {
            if (EntryKey.IsPinned(key) || pattern?.Matches(key) == false || (type is not null && read().TypeName != type))
            {
                return;
            }

            Count++;
            if (!IsCountOnly)
            {
                Keys.Add(key.ToArray());
            }
        }
    }
}
