using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Partitioning;

/// <summary>
/// A consistent-hashing ring of 2^64 positions, on which every node has <see cref="VirtualNodes"/> points (Karger et al., "Consistent
/// Hashing and Random Trees", 1997). Each slot is an arc of 2^50 positions that begins at slot number × 2^50. Going clockwise from there,
/// the order of the points is the order of the slot's nodes. Immutable.
/// </summary>
internal sealed class HashRing
{
    /// <summary>
    /// The number of points per node. With more points the shares are more even: fewer slots exceed the load bound, and fewer move when a
    /// node joins. With fewer points the slot map is built faster. Measurements: docs/decisions/0003-bounded-loads.md.
    /// </summary>
    public const int VirtualNodes = 512;

    /// <summary>An arc has 2^50 positions, so the upper 14 bits of a hash are its arc.</summary>
    private const int ArcShift = 50;

    /// <summary>The longest <c>name#i</c>: the name, the separator and three digits.</summary>
    private const int MaximumPointTextBytes = NodeName.MaximumBytes + 4;

    private readonly int[] _starts;
    private readonly ushort[] _points;

    private HashRing(int[] starts, ushort[] points)
    {
        _starts = starts;
        _points = points;
    }

    /// <summary>The number of points. Their indexes are the positions in [0, <see cref="PointCount"/>).</summary>
    public int PointCount => _points.Length;

    /// <param name="nodes">At least one node, sorted by name, so that points with the same hash have the same order on every node.</param>
    public static HashRing Build(ImmutableArray<RingNode> nodes)
    {
        var hashes = HashPoints(nodes);
        var starts = StartsOfArcs(hashes);
        var points = new ushort[hashes.Length];
        SortIntoArcs(hashes, starts, points);

        // After the last point the ring continues with the first.
        for (var arc = 0; arc < starts.Length; arc++)
        {
            starts[arc] %= points.Length;
        }

        return new HashRing(starts, points);
    }

    /// <summary>The position of the first point at or after the start of the slot.</summary>
    public int StartOf(Slot slot) => _starts[slot.Number];

    public int Next(int position) => position + 1 == _points.Length ? 0 : position + 1;

    /// <summary>The index of the node that has the point at <paramref name="position"/>.</summary>
    public ushort NodeAt(int position) => _points[position];

    /// <summary>All nodes in clockwise order from the slot on, each once.</summary>
    public IEnumerable<ushort> NodesFrom(Slot slot)
    {
        var seen = new HashSet<ushort>();
        var position = StartOf(slot);
        for (var steps = 0; steps < _points.Length; steps++)
        {
            if (seen.Add(_points[position]))
            {
                yield return _points[position];
            }

            position = Next(position);
        }
    }

    /// <summary>The hashes of <c>name#0</c>, <c>name#1</c> and so on, node by node.</summary>
    private static ulong[] HashPoints(ImmutableArray<RingNode> nodes)
    {
        var hashes = new ulong[nodes.Length * VirtualNodes];
        Span<byte> text = stackalloc byte[MaximumPointTextBytes];
        for (var node = 0; node < nodes.Length; node++)
        {
            var nameLength = Encoding.UTF8.GetBytes(nodes[node].Name.ToString(), text);
            text[nameLength++] = (byte)'#';
            for (var i = 0; i < VirtualNodes; i++)
            {
                i.TryFormat(text[nameLength..], out var digits, default, CultureInfo.InvariantCulture);
                hashes[(node * VirtualNodes) + i] = StableHash.Compute(text[..(nameLength + digits)]);
            }
        }

        return hashes;
    }

    /// <summary>The number of points before each arc, which is the position of the arc's first point after sorting.</summary>
    private static int[] StartsOfArcs(ulong[] hashes)
    {
        var starts = new int[Slot.Count];
        foreach (var hash in hashes)
        {
            starts[hash >> ArcShift]++;
        }

        var before = 0;
        for (var arc = 0; arc < starts.Length; arc++)
        {
            (starts[arc], before) = (before, before + starts[arc]);
        }

        return starts;
    }

    /// <summary>
    /// Sorts by arc, and within each arc by insertion. Arcs have only a few points even in the largest cluster, so this takes a tenth of
    /// the time of a general sort. Points with the same hash keep the order of their nodes.
    /// </summary>
    private static void SortIntoArcs(ulong[] hashes, int[] starts, ushort[] points)
    {
        var sorted = new ulong[hashes.Length];
        var ends = (int[])starts.Clone();
        for (var i = 0; i < hashes.Length; i++)
        {
            var arc = hashes[i] >> ArcShift;
            var position = ends[arc]++;
            for (; position > starts[arc] && sorted[position - 1] > hashes[i]; position--)
            {
                sorted[position] = sorted[position - 1];
                points[position] = points[position - 1];
            }

            sorted[position] = hashes[i];
            points[position] = (ushort)(i / VirtualNodes);
        }
    }
}
