using System.Numerics;

namespace DistCache.Storage;

/// <summary>
/// The layout of the store's address range: an array of <see cref="PageDescriptor"/> in the first pages, then the data pages. Data pages
/// are opened in regions of up to 64 MiB and divided into chunks. A handle is a 32-bit offset from the start of the range, in units. Handle
/// 0 means "none": the first page holds no chunk.
/// </summary>
internal sealed class PageGeometry
{
    /// <summary>The smallest chunk: one entry header.</summary>
    public const int MinimumChunkBytes = EntryHeader.Bytes;

    /// <summary>
    /// The largest budget: what 32-bit handles can address in steps of the largest unit. Above 64 GiB the address range is smaller than
    /// twice the budget, so entries a little larger than half a page exhaust the addresses at a little over half of 128 GiB.
    /// </summary>
    public const long MaximumBudget = 1L << (32 + LargestUnitShift);

    public const int PageInfoBytes = 32;

    private const int MaximumRegionBytes = 64 << 20;

    /// <summary>
    /// Blocks are committed ahead of need, because a write that meets a page fault waits for the address space's lock while another thread
    /// commits. Four blocks last for about 70 ms of writing at full speed by one thread, longer than a thread usually waits for a
    /// processor.
    /// </summary>
    private const int MaximumBlocksAhead = 4;

    /// <summary>
    /// 64 KiB. Each shard has about a hundred size classes: with pages of 1 MiB, half-empty pages would use up a small budget.
    /// </summary>
    private const int LargestPageShift = 16;
    private const int SmallestPageShift = 13;
    private const int LargestUnitShift = 5;
    private const int SmallestUnitShift = 3;

    /// <param name="budget">The budget in bytes.</param>
    /// <param name="granuleBytes">
    /// The unit in which memory is committed; 0 uses the system's page size. Tests use a larger one to imitate systems with large pages.
    /// </param>
    public PageGeometry(long budget, int granuleBytes = 0)
    {
        GranuleBytes = granuleBytes > 0 ? granuleBytes : VirtualMemory.GranuleBytes;
        // Up to an eighth of the pages may be partly filled, one for each size class and shard: so smaller budgets get smaller pages.
        var wanted =
            budget >= 64 << 20 ? LargestPageShift
            : budget >= 16 << 20 ? 14
            : SmallestPageShift;
        PageShift = Math.Max(wanted, BitOperations.Log2((uint)GranuleBytes));
        var regionBytes = (int)Math.Min(MaximumRegionBytes, BitOperations.RoundUpToPowerOf2((ulong)budget));
        RegionShift = BitOperations.Log2((uint)regionBytes) - PageShift;
        UsesHugeBlocks = VirtualMemory.HasHugeBlocks && PageShift == LargestPageShift && budget >= 128 << 20;
        PagesAhead = UsesHugeBlocks ? (int)Math.Clamp(budget >> 28, 1, MaximumBlocksAhead) * PagesPerHugeBlock : 0;
        // Reserve twice the budget in addresses, because pages of large entries are committed only in part. Handles limit the total.
        var pages = Math.Min(MaximumBudget >> PageShift, 2 * (budget >> PageShift) + (4L << RegionShift));
        // The descriptors' own pages get descriptors too, which are unused. Round up to whole blocks.
        var infoPages = (pages * PageInfoBytes / (PageBytes - PageInfoBytes)) + 1;
        var alignment = UsesHugeBlocks ? PagesPerHugeBlock : 1;
        FirstPage = (int)((infoPages + alignment - 1) / alignment * alignment);
        MaximumRegions = (int)(Math.Min(pages, (MaximumBudget >> PageShift) - FirstPage) >> RegionShift);
        UnitShift = SmallestUnitShift;
        while (AddressBytes > 1UL << (32 + UnitShift))
        {
            UnitShift++;
        }
    }

    /// <summary>The unit in which memory is committed.</summary>
    public int GranuleBytes { get; }

    /// <summary>log2 of the bytes of a page.</summary>
    public int PageShift { get; }

    public int PageBytes => 1 << PageShift;

    /// <summary>log2 of the alignment of chunks: 8 bytes for budgets up to nearly 16 GiB, 16 up to nearly 32 GiB, then 32.</summary>
    public int UnitShift { get; }

    public int UnitBytes => 1 << UnitShift;

    /// <summary>log2 of the number of pages in a region.</summary>
    public int RegionShift { get; }

    /// <summary>The first page of the first region; the descriptors are before it.</summary>
    public int FirstPage { get; }

    public int MaximumRegions { get; }

    /// <summary>The size of the whole range. With a large budget it exceeds the address space of a 32-bit process.</summary>
    public ulong AddressBytes => (ulong)(FirstPage + ((long)MaximumRegions << RegionShift)) << PageShift;

    public bool UsesHugeBlocks { get; }

    /// <summary>The number of free pages that stay committed: one huge block for each 256 MiB of the budget, up to four blocks.</summary>
    public int PagesAhead { get; }

    public int PagesPerHugeBlock => VirtualMemory.HugeBlockBytes >> PageShift;

    /// <summary>The bytes that a region costs before any of its pages is used: the descriptors of its pages.</summary>
    public int RegionInfoBytes => RoundToGranule(PageInfoBytes << RegionShift);

    public int FirstPageOf(int region) => FirstPage + (region << RegionShift);

    public int RegionOf(int page) => (page - FirstPage) >> RegionShift;

    public int RoundToGranule(int bytes) => (bytes + GranuleBytes - 1) & -GranuleBytes;
}
