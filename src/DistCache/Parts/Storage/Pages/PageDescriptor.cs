using System.Runtime.InteropServices;

namespace DistCache.Storage;

internal enum PageState : byte
{
    /// <summary>Never used.</summary>
    Fresh,

    /// <summary>Free, in the pool.</summary>
    Free,

    /// <summary>Divided into chunks of one size class.</summary>
    Slab,

    /// <summary>The first page of a large entry. A sweep sees it as a slab with one chunk.</summary>
    LargeHead,

    /// <summary>A further page of a large entry.</summary>
    LargeTail,

    /// <summary>Buckets of an index, or the counters of a sketch.</summary>
    Table,
}

/// <summary>
/// The state of one page, 32 bytes. The descriptors form an array at the start of the store's address range. A descriptor is guarded by the
/// lock of the shard that uses the page, or by the pool's lock while the page is free.
/// </summary>
[StructLayout(LayoutKind.Sequential)]
internal struct PageDescriptor
{
    /// <summary>
    /// No entry in the page expires before this time. The time may be too early but never too late, so until then a sweep can skip the
    /// page.
    /// </summary>
    public long EarliestDue;

    /// <summary>
    /// Slab: the next page in the class's list of pages with free chunks. Large: the next page of the entry. Free: the next free page.
    /// </summary>
    public int Next;

    /// <summary>Slab: the previous page in that list. Large head: the number of readers that copy from it without the lock.</summary>
    public int Previous;

    /// <summary>Bytes that are committed and charged to the budget.</summary>
    public int CommittedBytes;

    /// <summary>Slab: the length of a chunk, in units. Large head: the length of a page.</summary>
    public ushort ChunkUnits;

    /// <summary>Slab: the offset in units of the first chunk in the free list, plus 1; 0 if the list is empty.</summary>
    public ushort FirstFreed;

    /// <summary>Slab: the offset in units where the chunks begin that were never used.</summary>
    public ushort FirstUnused;

    /// <summary>Slab: the number of chunks that hold an entry.</summary>
    public ushort Live;

    private ushort _use;

    public byte SizeClass;

    /// <summary>
    /// Large head: the entry was removed, and the last reader frees the pages. Slab: the page is being emptied and accepts no new entry.
    /// </summary>
    public bool IsLeaving;

    public readonly PageState State => (PageState)(byte)Volatile.Read(in _use);

    /// <summary>The shard that uses the page; meaningless for a free page.</summary>
    public readonly int Shard => Volatile.Read(in _use) >> 8;

    /// <summary>
    /// Whether the shard uses the page for this purpose. Needs no lock: state and shard are one word, so a reader never combines the state
    /// of the new owner with the number of the old one.
    /// </summary>
    public readonly bool IsUsed(PageState state, int shard) => Volatile.Read(in _use) == Use(state, shard);

    /// <summary>
    /// Whether the shard may have entries in the page that are due by this time. Without the shard's lock, the result is only a hint.
    /// </summary>
    public readonly bool MayBeDue(int shard, long until) =>
        (IsUsed(PageState.Slab, shard) || IsUsed(PageState.LargeHead, shard)) && EarliestDue <= until && !IsLeaving;

    /// <summary>Call this last when taking a page: a reader that sees the page in use then sees the other fields too.</summary>
    public void SetUse(PageState state, int shard) => Volatile.Write(ref _use, Use(state, shard));

    private static ushort Use(PageState state, int shard) => (ushort)((int)state | (shard << 8));
}
