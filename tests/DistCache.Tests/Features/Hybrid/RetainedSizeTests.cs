using System.Collections.Immutable;
using System.ComponentModel;
using DistCache.Hybrid;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Hybrid;

internal sealed class RetainedSizeTests
{
    /// <summary>None of these allocates garbage.</summary>
    private static readonly Func<object>[] Graphs =
    [
        static () => new string('x', 1_001),
        static () => new decimal?[30, 30],
        static () => new (int, string)?[] { (1, new('x', 100)), null },
        static () => Tuple.Create<object, ReadOnlyMemory<byte>>(DateTime.UnixEpoch, new byte[500]),
        static () => new Dictionary<int, string>(50) { [1] = new('x', 100) },
        static () => new LinkedList<Guid>().AddLast(Guid.Empty),
    ];

    [Test]
    public void Estimate_OfAGraph_IsWhatItsCreationAllocates([Range(0, 5)] int kind)
    {
        Graphs[kind]();
        var before = AllocatedBytes.Baseline();
        var graph = Graphs[kind]();
        var allocated = GC.GetAllocatedBytesForCurrentThread() - before;

        Assert.That(RetainedSize.Of(graph, allocated / 10), Is.EqualTo(allocated).Within(10).Percent);
    }

    [Test]
    public void Estimate_OfASmallObjectThatRefersToALargeOne_IsLimited() =>
        Assert.That(RetainedSize.Of(Tuple.Create(new byte[1 << 20]), serializedBytes: 10), Is.EqualTo(640));

    /// <summary>L1 has 1 MiB. Each object takes 9 KB as JSON, and 96 KB in the heap, which is more than a sixteenth.</summary>
    [TestCase("set", 10)]
    [TestCase("read", 10)]
    [TestCase("local", 50)]
    public async Task L1_CountsTheHeapOfAnInstance_UnlessItIsTheOnlyCopy(string origin, int expected)
    {
        await using var services = new ServiceCollection()
            .AddDistCache(static options => options.Memory.SizeLimit = 8 << 20)
            .AddDistCacheHybridCache()
            .BuildServiceProvider();
        var cache = services.GetRequiredService<HybridCache>();
        var flags = origin switch
        {
            "read" => HybridCacheEntryFlags.DisableLocalCache,
            "local" => HybridCacheEntryFlags.DisableDistributedCache,
            _ => HybridCacheEntryFlags.None,
        };
        List<Numbers?> instances = [];
        for (var i = 0; i < 50; i++)
        {
            await cache.SetAsync($"{i}", new Numbers([.. Enumerable.Range(0, 2_000)]), new() { Flags = flags });
            instances.Add(await ReadAsync(i, HybridCacheEntryFlags.None));
        }

        var kept = 0;
        for (var i = 0; i < 50; i++)
        {
            kept +=
                await ReadAsync(i, HybridCacheEntryFlags.DisableLocalCacheWrite) is { } found && ReferenceEquals(found, instances[i])
                    ? 1
                    : 0;
        }

        Assert.That(kept, Is.EqualTo(expected));

        ValueTask<Numbers> ReadAsync(int key, HybridCacheEntryFlags more) =>
            cache.GetOrCreateAsync<Numbers>(
                $"{key}",
                static _ => default,
                new() { Flags = HybridCacheEntryFlags.DisableUnderlyingData | more }
            );
    }

    [ImmutableObject(true)]
    private sealed record Numbers(ImmutableList<int> Items);
}
