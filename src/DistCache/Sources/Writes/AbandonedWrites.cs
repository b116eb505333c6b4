using System.Collections.Immutable;
using System.Text;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Membership;

namespace DistCache.Sources;

/// <summary>Finds the records of writes that this node has to finish: its own, those whose writers are no longer members, and old ones.</summary>
/// <param name="entries">Has the records.</param>
/// <param name="topology">Knows the members.</param>
/// <param name="oldAge">When a record is old. While all its owners are away it seems to be finished, and then its writer forgets it.</param>
internal sealed class AbandonedWrites(IEntries entries, ITopology topology, TimeSpan oldAge)
{
    /// <summary>Longer than most outages of a database, in which all nodes would try the same records.</summary>
    public static readonly TimeSpan OldAge = TimeSpan.FromHours(1);

    /// <summary>All members that are alive. If it changes, there may be abandoned writes.</summary>
    public ImmutableArray<Member> Members => topology.Current.Members;

    /// <summary>This node has no other member to leave unfinished writes to.</summary>
    public bool IsLast => topology.Current.IsAlone;

    /// <summary>This node in the records.</summary>
    public uint Self => topology.Current.Origin;

    /// <summary>The name of the source and the key in it, for each of the records.</summary>
    /// <param name="isLeaving">All that this node holds: a writer that died a moment ago still seems to be alive, and this may be the last node.</param>
    public IReadOnlyList<(string Source, string Key)> Find(bool isLeaving)
    {
        if (!entries.HoldsRecords)
        {
            return [];
        }

        // Not this node: a record of its own that waits for nothing any more was left by a write that failed.
        var writers = topology.Current.Others.Select(static member => member.Record.Identity.Origin).ToHashSet();
        var oldTime = (entries.Clock.Current >> HybridClock.CounterBits) - (ulong)oldAge.TotalMilliseconds;
        List<(string Source, string Key)> found = [];
        entries.ScanHere(Collect, onlyAsPrimary: false);
        return found;

        void Collect(ReadOnlySpan<byte> key, EntryVersion version, ScannedValue value)
        {
            if (!EntryKey.IsRecord(key) || value.Length < SourceRecord.HeadBytes)
            {
                return;
            }

            if (version.Clock >> HybridClock.CounterBits < oldTime || IsAbandoned(SourceRecord.Read(value.ToArray())))
            {
                var text = Encoding.UTF8.GetString(key[EntryKey.RecordMark.Length..]);
                if (text.IndexOf(SourceRecord.EndOfName, StringComparison.Ordinal) is >= 0 and var end)
                {
                    found.Add((text[..end], text[(end + 1)..]));
                }
            }
        }

        // Only its writer knows when an open write ends, so a node that leaves hands that record over.
        bool IsAbandoned(SourceRecord record) => !writers.Contains(record.Writer) || (isLeaving && OpenWrites.KeyOf(record) is null);
    }
}
