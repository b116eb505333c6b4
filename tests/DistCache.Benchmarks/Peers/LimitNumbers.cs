using System.Diagnostics.Metrics;
using System.Runtime.CompilerServices;
using System.Threading.RateLimiting;
using DistCache.Caches;
using DistCache.Entries;
using DistCache.RateLimiting;
using Microsoft.Extensions.DependencyInjection;
using RedisRateLimiting;

namespace DistCache.Benchmarks.Peers;

/// <summary>
/// Decisions of a rate limit that admits every request: through one of three nodes with one replica, and through RedisRateLimiting's
/// token bucket with a redis-server on this machine, in alternating rounds. Another node leads the busy key. Our side hashes the
/// partition key in each call; the Redis side has its limiters ready. A limit that admits every request for a busy key is so high that most
/// calls take their permit from the node's batch, so the output says how many did. A decision from a node's share fails the run.
/// </summary>
internal static class LimitNumbers
{
    private const int Keys = 10_000;

    public static async Task RunAsync(Arguments arguments)
    {
        var rounds = arguments.Number("rounds", 7);
        var time = TimeSpan.FromMilliseconds(arguments.Number("milliseconds", 1_000));
        var callers = arguments.Number("callers", 32);
        using var redis = RedisSide.Start();
        using var connection = redis.Connect();
        var ports = FreePorts.Take(3);
        using var second = BenchmarkNode.StartProcess(1, ports, replicas: 1, WriteAck.Majority);
        using var third = BenchmarkNode.StartProcess(2, ports, replicas: 1, WriteAck.Majority);
        using var node = await BenchmarkNode.StartAsync(0, ports, replicas: 1, WriteAck.Majority);
        await node.WaitForOwnersAsync(3);
        var ours = node.Services.GetRequiredService<DistCacheRateLimiters>();
        var view = node.Services.GetRequiredService<NodeEntrance>().Topology.Current;

        // The buckets of the many keys refill so slowly that they stay stored between two calls.
        var hour = TimeSpan.FromHours(1);
        var (busy, many) = (new DistCacheRateLimit("busy", 1_000_000_000, hour), new DistCacheRateLimit("many", 1_000, hour, 1_000_000));
        var keys = Enumerable.Range(0, Keys).Select(static number => $"user:{number}").ToArray();
        var busyKey = keys.First(key => !view.IsSelf(view.PrimaryOf(Slot.Of(PartitionId.Of(busy, key).ToEntryKey()))));
        Workload[] workloads = [Create("one busy key", busy, [busyKey]), Create($"{Keys:N0} keys", many, keys)];
        using var sources = new DecisionSources();
        for (var round = 0; round <= rounds; round++)
        {
            foreach (var (name, limit, partitions, limiters, ratios, local) in workloads)
            {
                var theirs = await Callers.RunAsync(callers, time, (caller, i) =>
                    IsAcquiredAsync(limiters[((caller * 7_919) + i) % limiters.Length].AcquireAsync())
                );
                var result = await Callers.RunAsync(callers, time, (caller, i) =>
                    IsAcquiredAsync(ours.AcquireAsync(limit, partitions[((caller * 7_919) + i) % partitions.Length]))
                );

                var fromBatch = sources.TakePartFromBatch();

                // The first round warms both up.
                if (round > 0)
                {
                    ratios.Add(result.PerSecond / theirs.PerSecond);
                    local.Add(fromBatch);
                    Console.WriteLine(
                        $"round {round}, {name, -12}   {Describe(result)}   local {fromBatch, 7:P1}   Redis {Describe(theirs)}"
                    );
                }
            }
        }

        foreach (var workload in workloads)
        {
            Console.WriteLine($"{workload.Name}, {callers} callers: {Measure.Spread(workload.Ratios)} × Redis");
            Console.WriteLine($"{workload.Name}: {Measure.Spread(workload.Local, "P1")} of the calls were local, from a batch");
        }

        Workload Create(string name, DistCacheRateLimit limit, string[] partitions)
        {
            var options = new RedisTokenBucketRateLimiterOptions
            {
                ConnectionMultiplexerFactory = () => connection,
                TokenLimit = limit.Burst,
                TokensPerPeriod = limit.Permits,
                ReplenishmentPeriod = limit.Period,
            };
            var limiters = partitions.Select(key => new RedisTokenBucketRateLimiter<string>($"{limit.Name}:{key}", options));
            return new Workload(name, limit, partitions, [.. limiters], [], []);
        }
    }

    private static string Describe(CallersResult result) =>
        $"{result.PerSecond, 10:N0} decisions/s   p50 {result.P50, 7:N1} µs   p99 {result.P99, 8:N1} µs";

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private static async ValueTask<bool> IsAcquiredAsync(ValueTask<RateLimitLease> call) =>
        (await call).IsAcquired ? true : throw new InvalidOperationException("A refusal, where the limit admits every request.");

    private sealed record Workload(
        string Name,
        DistCacheRateLimit Limit,
        string[] Keys,
        RateLimiter[] Theirs,
        List<double> Ratios,
        List<double> Local
    );

    /// <summary>Counts who has decided the calls. Listening to the metric costs our side a little.</summary>
    private sealed class DecisionSources : IDisposable
    {
        private readonly MeterListener _listener = new();
        private long _batch;
        private long _leader;
        private long _other;

        public DecisionSources()
        {
            _listener.InstrumentPublished = static (instrument, listener) =>
            {
                if (instrument.Name == "distcache.ratelimit.decisions")
                {
                    listener.EnableMeasurementEvents(instrument);
                }
            };
            _listener.SetMeasurementEventCallback<long>(Count);
            _listener.Start();
        }

        /// <summary>The part of the decisions since the last call that needed no message.</summary>
        public double TakePartFromBatch()
        {
            var (batch, leader) = (Interlocked.Exchange(ref _batch, 0), Interlocked.Exchange(ref _leader, 0));
            return _other == 0 && leader > 0
                ? (double)batch / (batch + leader)
                : throw new InvalidOperationException($"The node's share decided {_other:N0} calls, and the leaders decided {leader:N0}.");
        }

        public void Dispose() => _listener.Dispose();

        private void Count(Instrument instrument, long calls, ReadOnlySpan<KeyValuePair<string, object?>> tags, object? state)
        {
            foreach (var tag in tags)
            {
                if (tag is { Key: "source", Value: var source })
                {
                    Interlocked.Add(ref source is "batch" ? ref _batch : ref source is "leader" ? ref _leader : ref _other, calls);
                }
            }
        }
    }
}
