using System.Globalization;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Benchmarks.Peers;

/// <summary>The Redis port of one node and a redis-server on this machine, by <c>redis-benchmark</c> with 32 clients, in alternating rounds.</summary>
internal static class RedisPortNumbers
{
    private const int Clients = 32;

    public static async Task RunAsync(Arguments arguments)
    {
        // As redis-benchmark does by itself.
        var valueBytes = arguments.Number("bytes", 3);
        using var redis = RedisSide.TryStart()
            ?? throw new InvalidOperationException(
                "There is no redis-server on this machine: install it, with Debian by \"apt-get install redis-server\"."
            );
        var port = FreePorts.Take();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Logging.ClearProviders();
        builder.Services.AddDistCacheRedisPort(string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{port}"));
        using var host = builder.Build();
        await host.StartAsync();
        foreach (var (pipelined, requests) in new[] { (1, 200_000), (16, 1_000_000) })
        {
            List<double> sets = [],
                gets = [];
            for (var round = 0; round <= arguments.Number("rounds", 7); round++)
            {
                var theirs = RedisSide.Benchmark(redis.Port, Clients, requests, pipelined, valueBytes);
                var ours = RedisSide.Benchmark(port, Clients, requests, pipelined, valueBytes);

                // The first round warms both up.
                if (round > 0)
                {
                    sets.Add(ours.Sets / theirs.Sets);
                    gets.Add(ours.Gets / theirs.Gets);
                    Console.WriteLine(
                        $"-P {pipelined, 2}, round {round}   {ours.Sets, 9:N0} sets/s   {ours.Gets, 9:N0} gets/s   redis-server {theirs.Sets, 9:N0} sets/s   {theirs.Gets, 9:N0} gets/s"
                    );
                }
            }

            Console.WriteLine($"-P {pipelined}: sets {Measure.Spread(sets)}, gets {Measure.Spread(gets)} × redis-server");
        }

        await host.StopAsync();
    }
}
