using System.Text;
using DistCache.Entries;
using DistCache.Routing;
using DistCache.Storage;

namespace DistCache.Sources;

/// <summary>Finds the records of writes that this node has to finish: its own, those whose writers are no longer members, and old ones.</summary>
/// <param name="routingManager">Knows the members.</param>
/// <param name="store">The entries of this node.</param>
/// <param name="clock">The clock of versions.</param>
/// <param name="oldAge">When a record is old. While all its owners are away it seems to be finished, and then its writer forgets it.</param>
internal sealed class AbandonedWrites(RoutingManager routingManager, EntryStore store, HybridClock clock, TimeSpan oldAge)
{
    /// <summary>Longer than most outages of a database, in which all nodes would try the same records.</summary>
    public static readonly TimeSpan OldAge = TimeSpan.FromHours(1);

    /// <summary>All members that are alive. If it changes, there may be abandoned writes.</summary>
    public object Members => routingManager.Current.View;

    /// <summary>This node has no other member to leave unfinished writes to.</summary>
    public bool IsLast => routingManager.Current.IsAlone;

    /// <summary>This node in the records.</summary>
    public uint Self => routingManager.Current.Origin;

    /// <summary>The name of the source and the key in it, for each of the records.</summary>
    /// <param name="isLeaving">All that this node holds: a writer that died a moment ago still seems to be alive, and this may be the last node.</param>
    public IReadOnlyList<(string Source, string Key)> Find(bool isLeaving)
    {
        if (!store.HasRecords)
        {
            return [];
        }

        // Not this node: a record of its own that waits for nothing any more was left by a write that failed.
        var routing = routingManager.Current;
        var writers = routing
            .LiveMembers.Where(member => !routing.IsSelf(member))
            .Select(static member => member.Record.Identity.Origin)
            .ToHashSet();
        var collector = new Collector(writers, isLeaving, (clock.Current >> HybridClock.CounterBits) - (ulong)oldAge.TotalMilliseconds);
        var cursor = default(ScanCursor);
        store.Visit(store.HeldSlots(), ref cursor, collector);
        return collector.Found;
    }

    private sealed class Collector(HashSet<uint> writers, bool isLeaving, ulong oldTime) : IScanVisitor
    {
        public List<(string Source, string Key)> Found { get; } = [];

        public bool Visit(ReadOnlySpan<byte> key, in EntryInfo info, StoredValue value)
        {
            if (
                EntryKey.IsRecord(key)
                && !info.IsTombstone
                && value.Length >= SourceRecord.HeadBytes
                && (info.Version.Clock >> HybridClock.CounterBits < oldTime || IsAbandoned(SourceRecord.Read(value.ToArray())))
            )
            {
                var text = Encoding.UTF8.GetString(key[EntryKey.RecordMark.Length..]);
                var end = text.IndexOf(SourceRecord.EndOfName, StringComparison.Ordinal);
                if (end >= 0)
                {
                    Found.Add((text[..end], text[(end + 1)..]));
                }
            }

            return true;
        }

        /// <summary>Only its writer knows when an open write ends, so a node that leaves hands that record over.</summary>
        private bool IsAbandoned(SourceRecord record) =>
            !writers.Contains(record.Writer) || (isLeaving && OpenWrites.KeyOf(record) is null);
    }
}
