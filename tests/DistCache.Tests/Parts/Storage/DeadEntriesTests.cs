using DistCache.Entries;
using DistCache.Storage;

namespace DistCache.Tests.Storage;

/// <summary>Between two sweeps, writes take the memory of expired and cleared entries before that of live ones.</summary>
[Category("Slow")]
[Category("Untimed")]
internal sealed class DeadEntriesTests
{
    private const int Budget = 16 << 20;

    [Test]
    public void StreamOfShortLivedEntries_EvictsNoLiveOne(
        [Values] bool isCleared,
        [Values] Eviction eviction,
        [Values(1, 4)] int shards,
        [Values(100, 1_000, 100_000)] int valueBytes,
        [Values] bool keepsTombstones
    )
    {
        var time = new ManualTime();
        using var store = new EntryStore(Budget, eviction, time, null, new(shards, 1), TimeSpan.FromHours(keepsTombstones ? 1 : 0));
        var (value, live) = (new byte[valueBytes], 0);
        for (var round = 1UL; round <= 30; round++)
        {
            var info = TierFace.Info(2 * round, isCleared ? null : new Expiration(time.Milliseconds() + 10, 0));
            for (var bytes = 0; bytes < Budget / 10; bytes += valueBytes + 64)
            {
                store.Put($"{round}:{bytes}", info, value);
            }

            for (var i = 0; i < 180; i++)
            {
                store.Put($"live:{live++}", TierFace.Info(1, new Expiration(time.Milliseconds() + 3_600_000, 0)), new byte[1_000]);
            }

            time.Advance(TimeSpan.FromMilliseconds(10));
            if (isCleared)
            {
                store.Clear(new PrefixClear(TierFace.Key($"{round}:"), TierFace.Version((2 * round) + 1)));
            }
        }

        Assert.That(Enumerable.Range(0, live).Count(i => store.Get($"live:{i}") is not null), Is.EqualTo(live));
        StoreConsistencyCheck.Verify(store.Memory!);
    }

    [Test]
    public void FullStore_OfWhichEverySecondEntryDies_ReclaimsALittleForEachWrite([Values] bool isCleared, [Values(1, 8)] int shards)
    {
        var time = new ManualTime();
        using var store = new EntryStore(Budget, Eviction.Lru, time, null, new(shards, 1));
        for (var i = 0; i < Budget && store.Statistics.EvictedForSize == 0; i++)
        {
            var lifetime = isCleared || i % 2 == 0 ? 3_600_000 : 10;
            store.Put($"{i % 2}:{i:D6}", TierFace.Info(1, new Expiration(time.Milliseconds() + lifetime, 0)), new byte[200]);
        }

        time.Advance(TimeSpan.FromMilliseconds(10));
        store.Clear(new PrefixClear(TierFace.Key(isCleared ? "1:" : "other"), TierFace.Version(2)));
        var (full, most) = (store.Statistics, 0L);
        for (var i = 0; i < Budget / 3 / 3_000; i++)
        {
            var entries = store.Statistics.Entries;
            store.Put($"new:{i}", 3, new byte[3_000]);
            most = Math.Max(most, entries - store.Statistics.Entries);
        }

        Assert.That(store.Statistics.EvictedForSize, Is.EqualTo(full.EvictedForSize));
        Assert.That(most, Is.InRange(1, full.Entries / 20));
        StoreConsistencyCheck.Verify(store.Memory!);
    }
}
