using System.Collections.Concurrent;
using System.Diagnostics;
using DistCache.HybridExtensions;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Benchmarks.Peers.Many;

internal enum PageCache
{
    Batch,
    Singles,
    Microsoft,
    Fusion,
    FusionWithLocker,
}

/// <summary>Pages with different numbers share no object.</summary>
internal sealed record Page(PageCache Cache, int Number, int Count = Page.Objects)
{
    public const int Objects = 100;
}

/// <summary>One read of a page on one instance, and the CPU time of that process during the read.</summary>
internal sealed record PageResult(double Milliseconds, int Loads, int FactoryCalls, double CpuMilliseconds);

/// <summary>Writes or reads the objects of one page on one instance.</summary>
internal sealed class PageCalls(HybridCache cache, Page page)
{
    /// <summary>The time of a factory call, for any number of ids.</summary>
    public const int QueryMilliseconds = 10;

    private static readonly string Text = new('x', 1_000);

    private readonly int[] _ids = [.. Enumerable.Range(page.Number * Page.Objects, page.Count)];
    private readonly ConcurrentQueue<int> _querySizes = new();

    public async Task<bool> WriteAsync()
    {
        await Task.WhenAll(_ids.Select(id => cache.SetAsync(KeyOf(id), new Product(id, Text)).AsTask()));
        return true;
    }

    public async Task<PageResult> ReadAsync()
    {
        var (start, cpuBefore) = (Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        var products =
            page.Cache == PageCache.Batch
                ? (await cache.GetOrCreateManyAsync(_ids, KeyOf, QueryAsync)).Values
                : await Task.WhenAll(_ids.Select(ReadOneAsync));
        var (elapsed, cpu) = (Stopwatch.GetElapsedTime(start), Environment.CpuUsage.TotalTime - cpuBefore);
        return products.ToHashSet().SetEquals(_ids.Select(static id => new Product(id, Text)))
            ? new(elapsed.TotalMilliseconds, _querySizes.Sum(), _querySizes.Count, cpu.TotalMilliseconds)
            : throw new InvalidOperationException($"{page} has missing or wrong objects.");
    }

    private Task<Product> ReadOneAsync(int id) =>
        cache.GetOrCreateAsync(KeyOf(id), async token => (await QueryAsync([id], token))[id]).AsTask();

    private async Task<Dictionary<int, Product>> QueryAsync(IReadOnlyList<int> ids, CancellationToken cancellationToken)
    {
        _querySizes.Enqueue(ids.Count);
        await Task.Delay(QueryMilliseconds, cancellationToken);
        return ids.ToDictionary(static id => id, static id => new Product(id, Text));
    }

    private static string KeyOf(int id) => $"product:{id}";

    private sealed record Product(int Id, string Description);
}
