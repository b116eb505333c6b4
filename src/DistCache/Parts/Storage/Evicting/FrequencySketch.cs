using System.Numerics;
using System.Runtime.InteropServices;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// Estimates how often keys were used recently: a count-min sketch (Cormode and Muthukrishnan, 2005) with four 4-bit counters per key, all
/// in one cache line, and 8 bytes per entry. All counters are halved after ten uses per entry, so old uses fade. The counters are stored in
/// pages of the pool. The shard's lock guards it.
/// </summary>
/// <remarks>
/// No operation copies or halves the whole sketch. It grows by one page, which starts as a copy of the page that had its keys until then
/// (linear hashing, see <see cref="LinearHash"/>), so their counts are kept. A halving is recorded, and applied to each page at its next
/// use.
/// </remarks>
internal sealed class FrequencySketch(PagePool pool, int shard)
{
    public const int MaximumCount = 15;

    private const int BlockWords = 8;
    private const int EntriesPerBlock = 8;
    private const int Depth = 4;
    private const int AgingFactor = 10;
    private const int HalvingsToZero = 4;
    private const ulong HalvingMask = 0x7777_7777_7777_7777;

    private readonly int _wordsPerPageShift = BitOperations.Log2((uint)pool.Memory.Geometry.PageBytes / sizeof(ulong));
    private readonly List<CounterPage> _pages = [];
    private int _usesUntilAging;
    private int _entries;
    private int _halvings;

    public int PageCount => _pages.Count;

    private int BlocksPerPage => 1 << (_wordsPerPageShift - 3);

    public void Increment(ulong keyHash)
    {
        if (_pages.Count == 0)
        {
            return;
        }

        var mixed = StableHash.Mix(keyHash);
        var block = Block(mixed);
        for (var i = 0; i < Depth; i++)
        {
            ref var word = ref Word(block, mixed, i, out var shift);
            word += (word >> shift & MaximumCount) < MaximumCount ? 1UL << shift : 0;
        }

        if (--_usesUntilAging <= 0)
        {
            Age();
        }
    }

    public int Estimate(ulong keyHash)
    {
        if (_pages.Count == 0)
        {
            return 0;
        }

        var mixed = StableHash.Mix(keyHash);
        var block = Block(mixed);
        var least = (ulong)MaximumCount;
        for (var i = 0; i < Depth; i++)
        {
            var word = Word(block, mixed, i, out var shift);
            least = Math.Min(least, word >> shift & MaximumCount);
        }

        return (int)least;
    }

    /// <summary>Provides counters for this many entries; 0 frees all of them. False if the pool has no page for them.</summary>
    public bool TryResize(int entries)
    {
        _entries = entries;
        if (entries == 0)
        {
            _pages.ForEach(page => pool.Give(page.Number));
            _pages.Clear();
            return true;
        }

        while (entries > (long)_pages.Count * BlocksPerPage * EntriesPerBlock)
        {
            if (!TryAddPage())
            {
                return false;
            }
        }

        return true;
    }

    private bool TryAddPage()
    {
        if (!pool.TryTake(PageState.Table, shard, out var page))
        {
            return false;
        }

        if (_pages.Count == 0)
        {
            pool.Memory.Page(page).Clear();
            _pages.Add(new CounterPage(page, _halvings));
            _usesUntilAging = AgingFactor * _entries;
            return true;
        }

        var source = _pages[_pages.Count - (int)(BitOperations.RoundUpToPowerOf2((uint)_pages.Count + 1) >> 1)];
        pool.Memory.Page(source.Number).CopyTo(pool.Memory.Page(page));
        _pages.Add(source with { Number = page });
        return true;
    }

    private Span<ulong> Block(ulong mixed)
    {
        var block = (int)(mixed >> 40);
        return Words(PageOf(block / BlocksPerPage)).Slice(block % BlocksPerPage * BlockWords, BlockWords);
    }

    /// <summary>The lowest bits select the page.</summary>
    private int PageOf(int bits)
    {
        var pages = (int)BitOperations.RoundUpToPowerOf2((uint)_pages.Count);
        var page = bits & (pages - 1);
        return page < _pages.Count ? page : page - (pages >> 1);
    }

    /// <summary>The counters of a page, after all pending halvings.</summary>
    private Span<ulong> Words(int index)
    {
        ref var page = ref CollectionsMarshal.AsSpan(_pages)[index];
        var words = MemoryMarshal.Cast<byte, ulong>(pool.Memory.Page(page.Number));
        for (
            ;
            page.Halvings != _halvings;
            page.Halvings = _halvings - page.Halvings > HalvingsToZero ? _halvings - HalvingsToZero : page.Halvings + 1
        )
        {
            foreach (ref var word in words)
            {
                word = word >> 1 & HalvingMask;
            }
        }

        return words;
    }

    /// <summary>Row i uses words 2i and 2i + 1: one bit selects the word, four bits the counter.</summary>
    private static ref ulong Word(Span<ulong> block, ulong mixed, int row, out int shift)
    {
        var bits = (int)(mixed >> (row * 8));
        shift = (bits & 15) << 2;
        return ref block[(row << 1) + (bits >> 4 & 1)];
    }

    private void Age()
    {
        _halvings++;
        _usesUntilAging = AgingFactor * Math.Max(_entries, 1) / 2;
    }

    /// <param name="Number">The page's number in the pool.</param>
    /// <param name="Halvings">The number of halvings that were applied to the page.</param>
    private record struct CounterPage(int Number, int Halvings);
}
