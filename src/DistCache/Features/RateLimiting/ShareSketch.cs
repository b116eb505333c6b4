using System.Runtime.InteropServices;

namespace DistCache.RateLimiting;

/// <summary>
/// Maps the hashes of partitions to the times at which their shares are full, in at most 13 MiB. An answer may be too late, but is never
/// too early. Not thread-safe.
/// </summary>
/// <remarks>
/// 14 bits of a hash choose a row, and 16 other bits are its fingerprint. A row is a sorted list of disjoint ranges of fingerprints, each
/// with a time. A range covers one fingerprint until the row overflows. Then two neighbours become one range with the later of their
/// times, which also covers the fingerprints between them. So nothing is evicted, and the error grows gradually beyond a million shares.
/// </remarks>
internal sealed class ShareSketch
{
    private const int Rows = 1 << 14;

    /// <summary>Keeping a share adds up to two ranges before the row is shortened, so a row's list never grows beyond 64.</summary>
    private const int RangesPerRow = 62;

    private readonly List<Range>?[] _rows = new List<Range>?[Rows];

    /// <summary>The latest time of all shares.</summary>
    public long AllFullAt { get; private set; }

    /// <summary>The latest time at which the share can become full; 0 if no range covers the hash.</summary>
    public long FullAtOf(int hash)
    {
        var row = CollectionsMarshal.AsSpan(_rows[RowOf(hash)]);
        var index = IndexOf(row, (ushort)hash);
        return index < row.Length && row[index].First <= (ushort)hash ? row[index].FullAt : 0;
    }

    public void Keep(int hash, long fullAt, long now)
    {
        if (fullAt <= Math.Max(now, FullAtOf(hash)))
        {
            return;
        }

        AllFullAt = Math.Max(AllFullAt, fullAt);
        var row = _rows[RowOf(hash)] ??= [];
        RemoveFull(row, now);
        Insert(row, (ushort)hash, fullAt);
        while (row.Count > RangesPerRow)
        {
            MergeCheapest(row, now);
        }
    }

    private static int RowOf(int hash) => (hash >> 16) & (Rows - 1);

    /// <summary>The first range that does not end before the fingerprint; the row's length if there is none.</summary>
    private static int IndexOf(ReadOnlySpan<Range> row, ushort fingerprint)
    {
        var index = 0;
        while (index < row.Length && row[index].Last < fingerprint)
        {
            index++;
        }

        return index;
    }

    private static void RemoveFull(List<Range> row, long now)
    {
        var ranges = CollectionsMarshal.AsSpan(row);
        var count = 0;
        foreach (var range in ranges)
        {
            if (range.FullAt > now)
            {
                ranges[count++] = range;
            }
        }

        CollectionsMarshal.SetCount(row, count);
    }

    /// <summary>Splits a range that covers the fingerprint. Otherwise a few calls could keep a wide range from ever expiring.</summary>
    private static void Insert(List<Range> row, ushort fingerprint, long fullAt)
    {
        var index = IndexOf(CollectionsMarshal.AsSpan(row), fingerprint);
        if (index < row.Count && row[index] is var covering && covering.First <= fingerprint)
        {
            row.RemoveAt(index);
            if (covering.Last > fingerprint)
            {
                row.Insert(index, covering with { First = (ushort)(fingerprint + 1) });
            }

            if (covering.First < fingerprint)
            {
                row.Insert(index++, covering with { Last = (ushort)(fingerprint - 1) });
            }
        }

        row.Insert(index, new Range(fingerprint, fingerprint, fullAt));
    }

    /// <summary>Merges the two neighbours whose union adds the least error, measured in fingerprints times ticks.</summary>
    private static void MergeCheapest(List<Range> row, long now)
    {
        var ranges = CollectionsMarshal.AsSpan(row);
        var (cheapest, leastError) = (0, double.MaxValue);
        for (var i = 0; i < ranges.Length - 1; i++)
        {
            var error = ranges[i].Through(ranges[i + 1]).AreaAt(now) - ranges[i].AreaAt(now) - ranges[i + 1].AreaAt(now);
            if (error < leastError)
            {
                (cheapest, leastError) = (i, error);
            }
        }

        ranges[cheapest] = ranges[cheapest].Through(ranges[cheapest + 1]);
        row.RemoveAt(cheapest + 1);
    }

    /// <summary>The fingerprints [First, Last], in 12 bytes.</summary>
    [StructLayout(LayoutKind.Sequential, Pack = 4)]
    private readonly record struct Range(ushort First, ushort Last, long FullAt)
    {
        public Range Through(Range next) => new(First, next.Last, Math.Max(FullAt, next.FullAt));

        public double AreaAt(long now) => (double)(Last - First + 1) * (FullAt - now);
    }
}
