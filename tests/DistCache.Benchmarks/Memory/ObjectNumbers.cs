using System.Diagnostics;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Benchmarks.Memory;

/// <summary>How long <c>HybridCache.GetOrCreateAsync</c> takes for an object of an immutable type that the node keeps, against <c>MemoryCache.TryGetValue</c>.</summary>
internal static class ObjectNumbers
{
    private const int Keys = 1_000;

    public static void Run(Arguments arguments)
    {
        var (rounds, operations) = (arguments.Number("rounds", 7), arguments.Number("operations", 5_000_000));
        using var provider = new ServiceCollection()
            .AddLogging()
            .AddDistCache(static _ => { })
            .AddDistCacheHybridCache()
            .BuildServiceProvider();
        var hybrid = provider.GetRequiredService<HybridCache>();
        using var memory = new MemoryCache(new MemoryCacheOptions());
        string[] keys = [.. Enumerable.Range(0, Keys).Select(static i => $"product:{i}")];
        foreach (var key in keys)
        {
            memory.Set(key, key, TimeSpan.FromHours(1));
        }

        List<double> ours = [],
            theirs = [],
            factors = [],
            bytes = [];
        for (var round = -1; round < rounds; round++)
        {
            var (own, allocated) = Time(operations, i => Get(hybrid, keys[i % Keys]));
            var (other, _) = Time(operations, i => memory.TryGetValue(keys[i % Keys], out string? _));
            if (round >= 0)
            {
                ours.Add(own);
                theirs.Add(other);
                factors.Add(own / other);
                bytes.Add(allocated);
            }
        }

        Console.WriteLine($"HybridCache.GetOrCreateAsync: {Measure.Spread(ours, "F0")} ns, {Measure.Spread(bytes, "F1")} bytes");
        Console.WriteLine($"MemoryCache.TryGetValue:      {Measure.Spread(theirs, "F0")} ns");
        Console.WriteLine($"factor:                       {Measure.Spread(factors)}");
    }

    private static bool Get(HybridCache cache, string key)
    {
        var made = cache.GetOrCreateAsync(key, key, static (key, _) => new ValueTask<string>(key));
        return (made.IsCompletedSuccessfully ? made.Result : made.AsTask().GetAwaiter().GetResult()).Length > 0;
    }

    private static (double Nanoseconds, double Bytes) Time(int operations, Func<int, bool> get)
    {
        var (allocated, started) = (GC.GetAllocatedBytesForCurrentThread(), Stopwatch.GetTimestamp());
        for (var i = 0; i < operations; i++)
        {
            get(i);
        }

        return (
            Stopwatch.GetElapsedTime(started).TotalNanoseconds / operations,
            (GC.GetAllocatedBytesForCurrentThread() - allocated) / (double)operations
        );
    }
}
