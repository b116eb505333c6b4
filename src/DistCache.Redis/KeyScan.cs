using DistCache.Caches;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Redis.Values;

namespace DistCache.Redis;

/// <summary>
/// Scans keys, one owner after another. Each owner returns the keys that it leads. A cursor has 53 bits, so that it fits into a JavaScript
/// number:
/// <code>
/// tag (15) │ the position in the owner's memory without its last 10 bits (38)
/// </code>
/// The tag is the owner's index plus a hash of the slot map. With a different slot map the tag almost certainly matches no owner, so the
/// scan fails instead of omitting keys.
/// </summary>
internal static class KeyScan
{
    private const int TagShift = 38;

    /// <summary>Tags begin with 1, because the cursor 0 is the start and the end.</summary>
    private const ulong Tags = (1 << 15) - 1;

    /// <summary>
    /// The cursor omits these low bits of the position. A page may therefore begin a little early and repeat a key, which Redis also
    /// allows.
    /// </summary>
    private const int DroppedBits = 10;

    /// <param name="node">This node.</param>
    /// <param name="cursor">0, or what the last call has returned.</param>
    /// <param name="count">The approximate number of keys to return.</param>
    /// <param name="pattern">The pattern that the keys must match; null for all keys.</param>
    /// <param name="type">The type of their values; null for all.</param>
    /// <param name="ports">The Redis ports, if the client scans each of them; null to go over all nodes.</param>
    /// <returns>The next cursor, 0 at the end, and the keys.</returns>
    public static async ValueTask<(ulong Cursor, List<ReadOnlyMemory<byte>> Keys)> RunAsync(
        NodeEntrance node,
        ulong cursor,
        int count,
        GlobPattern? pattern,
        string? type,
        ClusterMap? ports
    )
    {
        var view = node.Topology.Current;
        var owners = ports?.ScannedHere(view) ?? [.. view.Owners];
        var firstTag = owners.Aggregate(view.SlotMapHash, (hash, owner) => StableHash.Mix(hash ^ owner.Record.Identity.Origin)) % Tags;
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
            (position, isEnd) = await node.Entries.ScanAsync(view, owners[turn], position, count, Collect).ConfigureAwait(false)
                ?? throw new Protocol.RedisException($"ERR {owners[turn].Name} did not answer: begin the scan again");
        }

        (turn, position) = isEnd ? (turn + 1, 0) : (turn, position);
        var tag = 1 + ((firstTag + (ulong)turn) % Tags);
        return (turn == owners.Length ? 0 : (tag << TagShift) | (position >> DroppedBits), keys);

        void Collect(ReadOnlySpan<byte> key, EntryVersion version, ScannedValue value)
        {
            if (
                !EntryKey.IsReserved(key)
                && pattern?.Matches(key) != false
                && (type is null || RedisValue.Read(value.ToArray()).TypeName == type)
            )
            {
                keys.Add(key.ToArray());
            }
        }
    }

    /// <summary>Counts the entries of which this node is the primary.</summary>
    public static long CountOwn(IEntries entries)
    {
        var count = 0L;
        entries.ScanHere((key, _, _) => count += EntryKey.IsReserved(key) ? 0 : 1, onlyAsPrimary: true);
        return count;
    }
}
