namespace DistCache.Storage;

/// <summary>
/// Finds the page with the earliest <see cref="PageDescriptor.EarliestDue"/>, in a tournament tree over groups of pages. A time in the tree
/// may be too early, and a search corrects it. Thread-safe; this lock comes after a shard's lock.
/// </summary>
internal sealed class DuePages(PageMemory memory)
{
    private const int GroupPages = 32;

    private readonly Lock _lock = new();

    /// <summary>Node i has the lower time of the nodes 2i and 2i + 1. The second half of the array has the groups.</summary>
    private readonly long[] _tree = [.. Enumerable.Repeat(long.MaxValue, 2 * GroupsOf(memory.Geometry))];

    /// <summary>No entry expires before this time.</summary>
    public long Earliest => Volatile.Read(ref _tree[1]);

    private int FirstLeaf => _tree.Length / 2;

    public static int BytesFor(PageGeometry geometry) => 2 * GroupsOf(geometry) * sizeof(long);

    /// <summary>Records that an entry of the page is due at this time. The caller holds the lock of the page's shard.</summary>
    public void Lower(int page, long dueAt)
    {
        if (dueAt >= memory.Info(page).EarliestDue)
        {
            return;
        }

        lock (_lock)
        {
            memory.Info(page).EarliestDue = dueAt;
            for (var node = FirstLeaf + ((page - memory.Geometry.FirstPage) / GroupPages); node > 0 && _tree[node] > dueAt; node /= 2)
            {
                Volatile.Write(ref _tree[node], dueAt);
            }
        }
    }

    /// <summary>A page that is due; 0 if none is found in this many groups. The caller has pinned the memory.</summary>
    public int Find(long now, int maximumGroups)
    {
        for (var groups = 0; groups < maximumGroups && Earliest <= now; groups++)
        {
            lock (_lock)
            {
                if (Earliest <= now && CorrectEarliestGroupLocked() is var (page, dueAt) && dueAt <= now)
                {
                    return page;
                }
            }
        }

        return 0;
    }

    private static int GroupsOf(PageGeometry geometry) => ((geometry.MaximumRegions << geometry.RegionShift) + GroupPages - 1) / GroupPages;

    private (int Page, long DueAt) CorrectEarliestGroupLocked()
    {
        var node = 1;
        while (node < FirstLeaf)
        {
            node = _tree[2 * node] <= _tree[(2 * node) + 1] ? 2 * node : (2 * node) + 1;
        }

        var (first, earliest) = (memory.Geometry.FirstPage + ((node - FirstLeaf) * GroupPages), (Page: 0, DueAt: long.MaxValue));
        for (var page = first; page < Math.Min(first + GroupPages, memory.PageCount); page++)
        {
            // A slab that is being emptied may stay after all, but a large entry that is leaving has been removed.
            var info = memory.Info(page);
            if (info is { State: PageState.Slab } or { State: PageState.LargeHead, IsLeaving: false } && info.EarliestDue < earliest.DueAt)
            {
                earliest = (page, info.EarliestDue);
            }
        }

        Volatile.Write(ref _tree[node], earliest.DueAt);
        for (node /= 2; node > 0; node /= 2)
        {
            Volatile.Write(ref _tree[node], Math.Min(_tree[2 * node], _tree[(2 * node) + 1]));
        }

        return earliest;
    }
}
