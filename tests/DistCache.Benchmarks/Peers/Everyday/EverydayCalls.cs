using System.Diagnostics;
using System.Security.Cryptography;
using DistCache.Benchmarks.Peers.Farm;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;

namespace DistCache.Benchmarks.Peers.Everyday;

internal enum CallKind
{
    Object,
    Popular,
    Any,
    Session,
    Set,
}

/// <summary>One side's part of a round. The rate is for all kinds together. Of the calls in the lead-in, only the faults count.</summary>
internal sealed record Turn(Side Side, CallKind[] Kinds, int Rate, double Seconds, double LeadInSeconds = 0);

/// <summary>The successful calls of one kind, and the sum of their latencies.</summary>
internal sealed record KindTotal(CallKind Kind, int Calls, double Milliseconds);

/// <summary>One turn on one instance.</summary>
internal sealed record TurnResult(KindTotal[] Totals, Faults Faults, Usage Usage, double Seconds);

/// <summary>The calls of one side on one instance. The keys are numbered: first popular entries, then other entries, then sessions.</summary>
internal sealed class EverydayCalls(IServiceProvider services, UsageMeter meter)
{
    private const int PopularKeys = 20;
    private const int FirstSession = 2_500;
    private const int Keys = 5_000;

    /// <summary>More would make all nodes compile their code for writes at the same moment, on this one machine.</summary>
    private const int FillCallsAtOnce = 2;

    private static readonly TimeSpan Lifetime = TimeSpan.FromHours(1);
    private static readonly DistributedCacheEntryOptions Absolute = new() { AbsoluteExpirationRelativeToNow = Lifetime };
    private static readonly DistributedCacheEntryOptions Sliding = new() { SlidingExpiration = Lifetime };
    private static readonly HybridCacheEntryOptions ObjectOptions = new() { Expiration = Lifetime, LocalCacheExpiration = Lifetime };
    private static readonly byte[] Value = RandomNumberGenerator.GetBytes(1_024);

    private readonly IDistributedCache _cache = services.GetRequiredService<IDistributedCache>();
    private readonly HybridCache _hybrid = services.GetRequiredService<HybridCache>();

    public Task FillAsync() =>
        Parallel.ForAsync(0, Keys, new ParallelOptions { MaxDegreeOfParallelism = FillCallsAtOnce }, async (number, token) =>
            await _cache.SetAsync(KeyOf(number), Value, number < FirstSession ? Absolute : Sliding, token)
        );

    /// <summary>Blocks the calling thread for the whole turn.</summary>
    public TurnResult Run(Turn turn)
    {
        var leadIn = Pace(turn, turn.LeadInSeconds);
        var (before, clock) = (meter.Read(), Stopwatch.StartNew());
        var calls = Task.WhenAll(Pace(turn, turn.Seconds)).GetAwaiter().GetResult();
        var (usage, seconds) = (meter.Read() - before, clock.Elapsed.TotalSeconds);
        var faults = Faults.Sum(Task.WhenAll(leadIn).GetAwaiter().GetResult().Concat(calls).Select(static call => call.Faults));
        var totals = calls
            .Where(static call => call.Faults.Count == 0)
            .GroupBy(static call => call.Kind, static call => call.Milliseconds)
            .Select(static times => new KindTotal(times.Key, times.Count(), times.Sum()));
        return new([.. totals], faults, usage, seconds);
    }

    /// <summary>Poisson arrivals in an open loop. Even gaps would hide the long pauses in which a lease lapses.</summary>
    private List<Task<Call>> Pace(Turn turn, double seconds)
    {
        List<Task<Call>> calls = [];
        var clock = Stopwatch.StartNew();
        for (var due = DrawGap(); due < seconds; due += DrawGap())
        {
            SleepUntil(due);
            calls.Add(TimeAsync(turn.Kinds[Random.Shared.Next(turn.Kinds.Length)]));
        }

        SleepUntil(seconds);
        return calls;

        double DrawGap() => -Math.Log(1 - Random.Shared.NextDouble()) / turn.Rate;

        void SleepUntil(double second)
        {
            if (second - clock.Elapsed.TotalSeconds is > 0 and var early)
            {
                Thread.Sleep((int)Math.Ceiling(early * 1_000));
            }
        }
    }

    private async Task<Call> TimeAsync(CallKind kind)
    {
        var start = Stopwatch.GetTimestamp();
        try
        {
            var missed = await CallAsync(kind) ? 0 : 1;
            return new(kind, Stopwatch.GetElapsedTime(start).TotalMilliseconds, new(Failed: 0, missed, FirstError: null));
        }
        catch (Exception exception) when (exception is DistCacheUnavailableException or RedisException or TimeoutException)
        {
            return new(kind, Milliseconds: 0, new(Failed: 1, Missed: 0, exception.Message));
        }
    }

    /// <summary>False for a miss.</summary>
    private async Task<bool> CallAsync(CallKind kind)
    {
        switch (kind)
        {
            case CallKind.Object:
                var menu = $"menu:{Random.Shared.Next(PopularKeys)}";
                await _hybrid.GetOrCreateAsync(menu, static _ => ValueTask.FromResult("a menu"), ObjectOptions);
                return true;
            case CallKind.Popular:
                return await _cache.GetAsync(DrawKey(0, PopularKeys)) is not null;
            case CallKind.Any:
                return await _cache.GetAsync(DrawKey(PopularKeys, FirstSession)) is not null;
            case CallKind.Session:
                var key = DrawKey(FirstSession, Keys);
                var session = await _cache.GetAsync(key);
                await _cache.RefreshAsync(key);
                return session is not null;
            case CallKind.Set:
                await _cache.SetAsync(DrawKey(PopularKeys, FirstSession), Value, Absolute);
                return true;
            default:
                throw new ArgumentOutOfRangeException(nameof(kind));
        }
    }

    private static string DrawKey(int first, int end) => KeyOf(Random.Shared.Next(first, end));

    private static string KeyOf(int number) => $"entry:{number}";

    private readonly record struct Call(CallKind Kind, double Milliseconds, Faults Faults);
}
