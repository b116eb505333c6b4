using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using DistCache.Benchmarks.Memory;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Benchmarks.Peers.Farm;

internal enum Load
{
    /// <summary>Nine reads to one write, of keys that are drawn evenly.</summary>
    Uniform,

    /// <summary>Nine reads to one write, of keys that are drawn by Zipf(0.99).</summary>
    Zipf,

    /// <summary>One operation is a read, a refresh, and in three of ten a write. Keys are drawn evenly and have a sliding expiration.</summary>
    Sessions,

    /// <summary>A typical cache: one write in a hundred operations, of keys that are drawn by Zipf(0.99).</summary>
    Typical,

    /// <summary>Seven reads to three writes, of keys that are drawn evenly.</summary>
    Busy,
}

/// <summary>The calls of one instance in one round, on 50,000 entries of 1 KiB. Both sides run this code.</summary>
internal sealed class Workload(IDistributedCache cache, Load load)
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 50_000).Select(static i => $"session:{i}")];
    private static readonly byte[] Value = RandomNumberGenerator.GetBytes(1_024);
    private static readonly Func<Random, int> DrawZipf = KeyDraw.Of("Zipf", Keys.Length);

    private readonly DistributedCacheEntryOptions _options = new()
    {
        SlidingExpiration = load == Load.Sessions ? TimeSpan.FromMinutes(20) : null,
    };
    private readonly int _writesInHundred = load switch
    {
        Load.Sessions or Load.Busy => 30,
        Load.Typical => 1,
        _ => 10,
    };
    private long _failed;
    private long _missed;
    private string? _firstError;

    public Faults Faults => new(_failed, _missed, _firstError);

    public async Task<Faults> FillAsync()
    {
        await Parallel.ForEachAsync(Keys, new ParallelOptions { MaxDegreeOfParallelism = 32 }, async (key, _) =>
            await OperateAsync(key, reads: false, writes: true)
        );
        return Faults;
    }

    public async Task<LoadResult> RunAsync(int callers, TimeSpan time)
    {
        var result = await Callers.RunAsync(callers, time, (_, _) => OperateAsync());
        var goodShare = 1 - ((double)Faults.Count / Math.Max(1, result.Count));
        return new(result.Count, result.PerSecond * goodShare, result.P99, Faults, callers * 1e6 / result.PerSecond);
    }

    /// <summary>One operation on a drawn key, which writes as often as the load says.</summary>
    public ValueTask<bool> OperateAsync() => OperateAsync(Random.Shared.Next(100) < _writesInHundred);

    /// <summary>One operation on a drawn key. Always returns true, because a fault is counted and must not end the round.</summary>
    public ValueTask<bool> OperateAsync(bool writes)
    {
        var key = Keys[load is Load.Zipf or Load.Typical ? DrawZipf(Random.Shared) : Random.Shared.Next(Keys.Length)];
        return OperateAsync(key, reads: !writes || load == Load.Sessions, writes);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> OperateAsync(string key, bool reads, bool writes)
    {
        try
        {
            var isMiss = reads && await cache.GetAsync(key) is null;
            if (reads && load == Load.Sessions)
            {
                await cache.RefreshAsync(key);
            }

            if (writes)
            {
                await cache.SetAsync(key, Value, _options);
            }

            if (isMiss)
            {
                Interlocked.Increment(ref _missed);
            }
        }
        catch (Exception exception)
        {
            Interlocked.Increment(ref _failed);
            _firstError ??= $"{exception.GetType().Name}: {exception.Message}";
        }

        return true;
    }
}
