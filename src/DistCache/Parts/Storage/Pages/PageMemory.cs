using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;
using DistCache.Guarding;

namespace DistCache.Storage;

/// <summary>
/// Converts page numbers and handles to references and spans. Only this type and <see cref="VirtualMemory"/> use raw addresses. Callers
/// must pass handles of live chunks and hold the shard's lock, except for <see cref="TryGlance"/>. While invariants are checked, the
/// handles are checked too, and freed memory is filled with <see cref="Poison"/>.
/// </summary>
internal sealed unsafe class PageMemory
{
    public const byte Poison = 0xDD;

    private const int CacheLineBytes = 64;

    private readonly byte* _start;
    private readonly int _unitShift;
    private readonly int _pageShift;
    private readonly int _unitsPerPageShift;

    private readonly uint _firstHandle;

    /// <summary>
    /// The number of handles, counted from the first, that any thread may read without a fault. The last such handle leaves room for the
    /// longest entry in a chunk, half a page. This number only grows.
    /// </summary>
    private uint _openHandles;

    /// <exception cref="InsufficientMemoryException">The process's address space is too small.</exception>
    public PageMemory(PageGeometry geometry)
    {
        if (geometry.AddressBytes > nuint.MaxValue / 2)
        {
            throw new InsufficientMemoryException(
                $"The cache needs {geometry.AddressBytes} bytes of address space, "
                    + $"more than a {8 * sizeof(nuint)}-bit process has. Lower Memory.SizeLimit."
            );
        }

        Geometry = geometry;
        Handle = new VirtualMemoryRegion(
            (nuint)geometry.AddressBytes,
            (nuint)(geometry.UsesHugeBlocks ? VirtualMemory.HugeBlockBytes : geometry.GranuleBytes)
        );
        _start = (byte*)Handle.Start;
        _unitShift = geometry.UnitShift;
        _pageShift = geometry.PageShift;
        _unitsPerPageShift = geometry.PageShift - geometry.UnitShift;
        _firstHandle = HandleOf(geometry.FirstPage, 0);
        Invariants.Assert(
            sizeof(PageDescriptor) == PageGeometry.PageInfoBytes
                && sizeof(EntryHeader) == EntryHeader.Bytes
                && sizeof(Storage.Bucket) == Storage.Bucket.Bytes,
            "The structures have the sizes that the budget counts."
        );
    }

    public PageGeometry Geometry { get; }

    public VirtualMemoryRegion Handle { get; }

    /// <summary>One more than the last page of the opened regions; the first page is <see cref="PageGeometry.FirstPage"/>.</summary>
    public int PageCount => Geometry.FirstPageOf(RegionCount);

    public int RegionCount { get; private set; }

    /// <summary>
    /// Opens the next region and commits its descriptors; false if there are no more addresses or memory. The caller holds the pool's lock.
    /// </summary>
    public bool TryAddRegion()
    {
        var (first, end) = (PageCount, Geometry.FirstPageOf(RegionCount + 1));
        if (
            RegionCount == Geometry.MaximumRegions
            || !TryOpenInfos(first, end)
            || !VirtualMemory.TryOpen((nint)PageAddress(first), (nuint)(end - first) << _pageShift)
        )
        {
            return false;
        }

        RegionCount++;
        Volatile.Write(ref _openHandles, (uint)((((ulong)(end - Geometry.FirstPage) << _pageShift) - HalfPage) >> _unitShift) + 1);
        return true;
    }

    public ref PageDescriptor Info(int page) => ref Unsafe.AsRef<PageDescriptor>((PageDescriptor*)_start + page);

    public int PageOf(uint handle) => (int)(handle >> _unitsPerPageShift);

    /// <summary>The chunk's offset in its page, in units.</summary>
    public int UnitOf(uint handle) => (int)(handle & ((1u << _unitsPerPageShift) - 1));

    public uint HandleOf(int page, int unit) => ((uint)page << _unitsPerPageShift) | (uint)unit;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ref EntryHeader Header(uint handle)
    {
        CheckHandle(handle);
        return ref Unsafe.AsRef<EntryHeader>(AddressOf(handle));
    }

    /// <summary>The chunk with its header. For a large entry, its first page.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Span<byte> Chunk(uint handle)
    {
        CheckHandle(handle);
        return new(AddressOf(handle), Info(PageOf(handle)).ChunkUnits << _unitShift);
    }

    public Span<byte> Page(int page) => new(PageAddress(page), 1 << _pageShift);

    /// <summary>Needs no lock if the page holds buckets or held them earlier.</summary>
    public ref Bucket Bucket(int page, int index) => ref Unsafe.AsRef<Bucket>((Bucket*)PageAddress(page) + index);

    /// <summary>Prefetches an entry's header. Needs no lock: a stale handle is harmless.</summary>
    public void Prefetch(uint handle)
    {
        if (Sse.IsSupported)
        {
            Sse.Prefetch0(AddressOf(handle));
        }
    }

    /// <summary>Prefetches an entry's header and the start of its key, which may lie in the next cache line.</summary>
    public void PrefetchWithKey(uint handle)
    {
        if (Sse.IsSupported)
        {
            Sse.Prefetch0(AddressOf(handle));
            Sse.Prefetch0(AddressOf(handle) + CacheLineBytes - 1);
        }
    }

    /// <summary>Prefetches the start of a chunk. A handle beyond the end of its page is harmless.</summary>
    public void PrefetchChunk(uint handle) => FetchEntry(AddressOf(handle));

    /// <summary>Prefetches a bucket. A null reference is harmless.</summary>
    public static void Prefetch(ref readonly Bucket bucket)
    {
        if (Sse.IsSupported)
        {
            Sse.Prefetch0(Unsafe.AsPointer(in bucket));
        }
    }

    /// <summary>Prefetches the descriptor of a live entry's page.</summary>
    public void PrefetchInfo(uint handle)
    {
        if (Sse.IsSupported)
        {
            Sse.Prefetch0((PageDescriptor*)_start + PageOf(handle));
        }
    }

    /// <summary>
    /// Reads an entry without any lock. The handle and the data may be stale or invalid, so the caller must check the sequence number
    /// afterwards. The read stays inside the store's own memory, which is mapped as long as this object is referenced. False if the lengths
    /// in the header do not fit. Not for large entries, and only if <see cref="VirtualMemory.CanReadReleased"/>.
    /// </summary>
    /// <param name="handle">The entry's handle.</param>
    /// <param name="shape">The layout from the header. It is read once, so that the checked values are the ones used.</param>
    /// <param name="entry">Header, key and value.</param>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool TryGlance(uint handle, out EntryLayout shape, out ReadOnlySpan<byte> entry)
    {
        if (handle - _firstHandle >= Volatile.Read(ref _openHandles))
        {
            shape = default;
            entry = default;
            return false;
        }

        var address = AddressOf(handle);
        FetchEntry(address);
        shape = ((EntryHeader*)address)->Shape;
        var bytes = shape.TotalBytes;
        entry = new ReadOnlySpan<byte>(address, bytes);
        return bytes <= HalfPage;
    }

    public bool TryCommit(int page, int bytes) => VirtualMemory.TryCommit((nint)PageAddress(page), (nuint)bytes);

    public void CommitHugeBlocks(int first, int end) =>
        VirtualMemory.CommitHugeBlocks((nint)PageAddress(first), (nuint)(end - first) << _pageShift);

    public void Decommit(int page, int fromByte, int bytes) => VirtualMemory.Decommit((nint)PageAddress(page) + fromByte, (nuint)bytes);

    public void PoisonChunk(uint handle)
    {
        if (Invariants.AreChecked)
        {
            Chunk(handle).Fill(Poison);
        }
    }

    public void PoisonPage(int page)
    {
        if (Invariants.AreChecked)
        {
            Page(page)[..Info(page).CommittedBytes].Fill(Poison);
        }
    }

    /// <summary>Prefetches the first three cache lines of an entry together, instead of one after the other.</summary>
    private static void FetchEntry(byte* address)
    {
        if (Sse.IsSupported)
        {
            Sse.Prefetch0(address);
            Sse.Prefetch0(address + CacheLineBytes);
            Sse.Prefetch0(address + (2 * CacheLineBytes));
        }
    }

    /// <summary>Opens and commits the descriptors of these pages. Small regions share a granule with their neighbours.</summary>
    private bool TryOpenInfos(int first, int end)
    {
        var granule = (nint)Geometry.GranuleBytes;
        var start = (nint)((PageDescriptor*)_start + first) & -granule;
        var bytes = (nuint)((nint)((PageDescriptor*)_start + end) + granule - 1 - start) & (nuint)(-granule);
        return VirtualMemory.TryOpen(start, bytes) && VirtualMemory.TryCommit(start, bytes);
    }

    private uint HalfPage => 1u << (_pageShift - 1);

    private byte* AddressOf(uint handle) => _start + ((nuint)handle << _unitShift);

    private byte* PageAddress(int page) => _start + ((nuint)page << _pageShift);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void CheckHandle(uint handle)
    {
        if (Invariants.AreChecked)
        {
            Invariants.Assert(
                handle != 0 && Info(PageOf(handle)).State is PageState.Slab or PageState.LargeHead,
                "A handle points to a page of entries."
            );
        }
    }
}
