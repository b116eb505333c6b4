using DistCache.Storage;

namespace DistCache.Tests.Storage;

/// <summary>One budget, whichever kind of pages it is used for.</summary>
internal sealed class PagePoolTests
{
    private const int LargeBytes = 36 << 10;

    /// <summary>Leaves out budgets whose pages are no larger than the system's: those pages are always committed whole.</summary>
    private static IEnumerable<TestCaseData> Budgets() =>
        from mebibytes in (int[])[64, 65, 127, 128, 1_024]
        let geometry = new PageGeometry((long)mebibytes << 20)
        where geometry.PageBytes >= 2 * geometry.GranuleBytes
        from isLarge in (bool[])[false, true]
        let test = new TestCaseData(mebibytes, isLarge)
        select mebibytes < 1024 ? test : test.SetCategory("Slow");

    /// <summary>
    /// Large entries that leave much of each page uncommitted need most of the addresses, and small ones need them back. The budgets: around
    /// a region, some regions, the last without huge blocks, and with those.
    /// </summary>
    [TestCaseSource(nameof(Budgets))]
    public void Budget_UsedForOneKindOfPages_IsThereForTheOther(int mebibytes, bool isLarge)
    {
        var limit = (long)mebibytes << 20;
        var geometry = new PageGeometry(limit);
        using var pool = new PagePool(new PageMemory(geometry), limit, 0);
        for (var round = 0; round < 4; round++, isLarge = !isLarge)
        {
            var taken = new List<int>();
            var bytesEach = isLarge ? LargeBytes : geometry.PageBytes;
            var least = limit - ((long)geometry.MaximumRegions * geometry.RegionInfoBytes) - geometry.PageBytes;
            // For blocks that are charged already, and that another thread is still committing.
            SpinWait.SpinUntil(() => TakeAll(pool, isLarge, taken) * (long)bytesEach >= least, TestTimeout.Time);
            Assert.That(taken, Is.Unique);
            Assert.That(taken.Count * (long)bytesEach, Is.InRange(least, limit), $"round {round}");
            StoreConsistencyCheck.VerifyPool(pool, 0, limit);
            taken.ForEach(pool.Give);
            StoreConsistencyCheck.VerifyPool(pool, 0, limit);
        }
    }

    private static int TakeAll(PagePool pool, bool isLarge, List<int> taken)
    {
        while (isLarge ? pool.TryTakeLarge(LargeBytes, PageState.LargeTail, 0, out var page) : pool.TryTake(PageState.Slab, 0, out page))
        {
            taken.Add(page);
        }

        return taken.Count;
    }
}
