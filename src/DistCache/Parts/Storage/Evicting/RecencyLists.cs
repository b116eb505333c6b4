using DistCache.Entries;
using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// A shard's entries in the order of their last use: linked lists through the entries' headers, nine segments for each size class and for
/// large entries. The shard's lock guards them.
/// </summary>
internal sealed class RecencyLists(PageMemory memory, SizeClasses classes)
{
    private const int SegmentCount = (int)Segment.OnDisk + 1;

    private readonly Ends[] _lists = new Ends[(classes.LargeClass + 1) * SegmentCount];

    public uint Oldest(int sizeClass, Segment segment) => List(sizeClass, segment).Oldest;

    /// <summary>The size classes, including that of large entries.</summary>
    public int ClassCount => classes.LargeClass + 1;

    /// <summary>The least recently used value in the eviction policy's segments; 0 if there is none.</summary>
    public uint LeastRecent(int sizeClass)
    {
        var least = 0u;
        for (var segment = Segment.Window; segment <= Segment.Reused; segment++)
        {
            var oldest = Oldest(sizeClass, segment);
            least = oldest != 0 && (least == 0 || (int)(memory.Header(oldest).UsedAt - memory.Header(least).UsedAt) < 0) ? oldest : least;
        }

        return least;
    }

    public int Count(int sizeClass, Segment segment) => List(sizeClass, segment).Count;

    /// <summary>The number of values in the eviction policy's segments.</summary>
    public int ValueCount(int sizeClass) =>
        Count(sizeClass, Segment.Window) + Count(sizeClass, Segment.Probation) + Count(sizeClass, Segment.Reused);

    public int SizeClassOf(uint handle) => memory.Info(memory.PageOf(handle)).SizeClass;

    public Segment SegmentOf(uint handle) => memory.Header(handle).Segment;

    public void AddNewest(uint handle, int sizeClass, Segment segment)
    {
        ref var list = ref List(sizeClass, segment);
        memory.Header(handle).Segment = segment;
        Connect(ref list, handle, list.Newest);
        Connect(ref list, 0, handle);
        list.Count++;
    }

    public void Remove(uint handle, int sizeClass)
    {
        ref var header = ref memory.Header(handle);
        ref var list = ref List(sizeClass, header.Segment);
        Connect(ref list, header.Newer, header.Older);
        list.Count--;
        Invariants.Assert((list.Count == 0) == (list.Oldest == 0), "An entry leaves the list that it is in.");
    }

    public void MoveToNewest(uint handle, int sizeClass, Segment segment)
    {
        ref var list = ref List(sizeClass, segment);
        if (list.Newest == handle)
        {
            return;
        }

        ref var header = ref memory.Header(handle);
        if (header.Segment != segment)
        {
            Remove(handle, sizeClass);
            AddNewest(handle, sizeClass, segment);
            return;
        }

        // The most frequent case: the entry stays in its list, and is not yet the newest entry there.
        Connect(ref list, header.Newer, header.Older);
        memory.Header(list.Newest).Newer = handle;
        (header.Newer, header.Older) = (0, list.Newest);
        list.Newest = handle;
    }

    /// <summary>Makes an entry the next newer one after another entry of its list, or the oldest entry if that handle is 0.</summary>
    public void MoveAfter(uint handle, int sizeClass, uint older)
    {
        ref var header = ref memory.Header(handle);
        ref var list = ref List(sizeClass, header.Segment);
        Connect(ref list, header.Newer, header.Older);
        Connect(ref list, older == 0 ? list.Oldest : memory.Header(older).Newer, handle);
        Connect(ref list, handle, older);
    }

    /// <summary>Reorders a list by the ticks of its entries' last uses. <paramref name="tick"/> is the shard's present tick.</summary>
    public void SortByAge(int sizeClass, Segment segment, uint tick)
    {
        ref var list = ref List(sizeClass, segment);
        if (list.Count < 2)
        {
            return;
        }

        // The age in the upper half, the handle in the lower one.
        using var array = new NativeArray<ulong>(list.Count);
        var entries = array.Span;
        for (var (i, handle) = (0, list.Oldest); handle != 0; handle = memory.Header(handle).Newer)
        {
            entries[i++] = ((ulong)(tick - memory.Header(handle).UsedAt) << 32) | handle;
        }

        entries.Sort();
        var newer = 0u;
        foreach (var entry in entries)
        {
            Connect(ref list, newer, (uint)entry);
            newer = (uint)entry;
        }

        Connect(ref list, newer, 0);
    }

    /// <summary>Updates the links of the neighbours after an entry was moved to <paramref name="target"/>.</summary>
    public void Relocate(uint target, int sizeClass)
    {
        ref var header = ref memory.Header(target);
        ref var list = ref List(sizeClass, header.Segment);
        Connect(ref list, header.Newer, target);
        Connect(ref list, target, header.Older);
    }

    public ref Ends List(int sizeClass, Segment segment) => ref _lists[(sizeClass * SegmentCount) + (int)segment];

    private void Connect(ref Ends list, uint newer, uint older)
    {
        if (newer != 0)
        {
            memory.Header(newer).Older = older;
        }
        else
        {
            list.Newest = older;
        }

        if (older != 0)
        {
            memory.Header(older).Newer = newer;
        }
        else
        {
            list.Oldest = newer;
        }
    }

    public struct Ends
    {
        public uint Newest;
        public uint Oldest;
        public int Count;
    }
}
