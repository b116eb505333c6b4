using System.Text.Json;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>The processes of <see cref="FarmInstance"/> and their redis-server. With a delay, all their traffic passes a relay.</summary>
internal sealed class FarmProcesses(TimeSpan delay) : IAsyncDisposable
{
    /// <summary>The JIT compiles a hot method up to three times, and needs new calls before each time.</summary>
    private const int WarmUpPasses = 3;

    /// <summary>How much longer than ordered an instance may take.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    private readonly List<ChildProcess> _instances = [];
    private readonly RedisSide _redis = RedisSide.Start();
    private readonly DelayRelay? _relay = delay > TimeSpan.Zero ? new(delay) : null;

    public ChildProcess this[int index] => _instances[index];

    public async Task StartAsync(int nodes, bool isStrict = false)
    {
        var (ports, redisPort) = (FreePorts.Take(nodes), RouteTo(_redis.Port));
        var roundTrip = RedisSide.PlainClientP50(redisPort, requests: 200) / 1_000;
        Console.WriteLine($"{nodes} instances, delay {delay.TotalMilliseconds} ms each way, measured round trip {roundTrip:F2} ms");
        var seeds = Array.ConvertAll(ports, port => $"127.0.0.1:{RouteTo(port)}");
        string[] common = ["peer", "farm-instance", $"seeds={string.Join(',', seeds)}", $"redis=127.0.0.1:{redisPort}"];
        if (isStrict)
        {
            Console.WriteLine("  DistCache has Strict and uses TLS. Redis uses clear text.");
            common = [.. common, $"secret={DistCacheSecrets.Create()}"];
        }

        for (var i = 0; i < nodes; i++)
        {
            _instances.Add(ThisProgram.Start([.. common, $"listen=127.0.0.1:{ports[i]}", $"advertise={seeds[i]}"]));
        }

        await SettleAsync();
    }

    public Task SettleAsync() => AskAllAsync<bool>(new(Step.Settle));

    /// <summary>Writes all entries and runs the load on each side. Prints the faults of both, and returns those of DistCache.</summary>
    public async Task<Faults> WarmUpAsync(Load load, TimeSpan time)
    {
        var ours = await AskAsync<Faults>(0, new(Step.Fill, Side.DistCache, load));
        var theirs = await AskAsync<Faults>(0, new(Step.Fill, Side.Redis, load));
        for (var pass = 0; pass < WarmUpPasses && time > TimeSpan.Zero; pass++)
        {
            ours += (await CallAsync(Side.DistCache, load, FarmPlan.UsualCallers, time / WarmUpPasses)).Faults;
            theirs += (await CallAsync(Side.Redis, load, FarmPlan.UsualCallers, time / WarmUpPasses)).Faults;
            await WaitForJitAsync();
        }

        Console.WriteLine($"  {load}, fill and warm-up of {time.TotalSeconds:0.#} s: DistCache {ours}; Redis {theirs}");
        return ours;
    }

    /// <summary>All instances call at once. The p99 is that of the slowest instance.</summary>
    public async Task<LoadResult> CallAsync(Side side, Load load, int callers, TimeSpan time)
    {
        var all = await AskAllAsync<LoadResult>(new(Step.Call, side, load, callers, time));
        return new(
            all.Sum(static one => one.Operations),
            all.Sum(static one => one.PerSecond),
            all.Max(static one => one.P99Microseconds),
            Faults.Sum(all.Select(static one => one.Faults))
        );
    }

    public async Task<Usage> ReadInstancesAsync() =>
        (await AskAllAsync<Usage>(new(Step.ReadUsage))).Aggregate(static (sum, one) => sum + one);

    /// <summary>Each command has a reply. The batches are the server's reads and writes on its sockets.</summary>
    public async Task<Usage> ReadRedisAsync()
    {
        var info = await _redis.ReadInfoAsync();
        return new(
            info["used_cpu_sys"] + info["used_cpu_user"],
            2 * info["total_commands_processed"],
            info["total_reads_processed"] + info["total_writes_processed"]
        );
    }

    public async Task<T> AskAsync<T>(int index, Order order)
    {
        _instances[index].WriteLine(JsonSerializer.Serialize(order));
        return JsonSerializer.Deserialize<T>(await _instances[index].ReadLineAsync(order.Time + Patience))!;
    }

    public async ValueTask DisposeAsync()
    {
        _instances.ForEach(static instance => instance.Kill());
        _redis.Dispose();
        _relay?.Dispose();
        await Task.WhenAll(_instances.Select(static instance => instance.DisposeAsync().AsTask()));
    }

    /// <summary>On busy cores the JIT's background threads fall behind. This leaves the cores to them, for at most about 30 s.</summary>
    private async Task WaitForJitAsync()
    {
        const int Checks = 100;
        const int QuietMethods = 10;
        for (var check = 0; check < Checks; check++)
        {
            var start = await ReadInstancesAsync();
            await Task.Delay(TimeSpan.FromMilliseconds(300));
            if ((await ReadInstancesAsync() - start).CompiledMethods < QuietMethods * _instances.Count)
            {
                return;
            }
        }
    }

    private int RouteTo(int port) => _relay?.Forward(port) ?? port;

    private Task<T[]> AskAllAsync<T>(Order order) => Task.WhenAll(_instances.Select((_, index) => AskAsync<T>(index, order)));
}
