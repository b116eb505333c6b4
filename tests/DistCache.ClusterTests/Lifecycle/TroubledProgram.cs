using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.ClusterTests;

/// <summary>
/// A started host that runs the steps on each line of its input, and prints the ids of its warnings. Its main thread needs no thread pool.
/// </summary>
internal sealed class TroubledProgram(IHost host)
{
    public const string Role = "troubled";

    private static readonly List<CacheLock> Locks = [];

    private readonly IDistCache _cache = host.Services.GetRequiredService<IDistCache>();
    private readonly IDistributedCache _plain = host.Services.GetRequiredService<IDistributedCache>();
    private readonly DistCacheCluster _cluster = host.Services.GetRequiredService<DistCacheCluster>();

    public static int Run(string[] settings)
    {
        var builder = Host.CreateApplicationBuilder(settings);
        builder.Logging.ClearProviders().AddProvider(new WarningPrinter());
        builder.AddDistCache();
        var host = builder.Build();
        host.Start();
        var program = new TroubledProgram(host);
        Console.WriteLine("started");
        while (Console.ReadLine() is { } line)
        {
            Array.ForEach(line.Split(", "), step => program.RunStep(step.Split(' ')));
            Console.WriteLine("done");
        }

        return 0;
    }

    private static void BlockPool()
    {
        ThreadPool.SetMaxThreads(Environment.ProcessorCount, Environment.ProcessorCount);
        ThreadPool.GetMaxThreads(out var threads, out _);
        var blocked = new CountdownEvent(threads);
        for (var i = 0; i < threads; i++)
        {
            ThreadPool.QueueUserWorkItem(_ =>
            {
                blocked.Signal();
                Thread.Sleep(Timeout.Infinite);
            });
        }

        blocked.Wait();
    }

    private static T Await<T>(ValueTask<T> call) => call.AsTask().GetAwaiter().GetResult();

    private void RunStep(string[] step)
    {
        switch (step)
        {
            case ["wait-for", var count]:
                var owners = int.Parse(count, null);
                Wait.UntilAsync(() =>
                        _cluster.View.Members.Count(static member => member is { State: MemberState.Alive, ShareOfSlots: > 0 }) == owners
                    )
                    .Wait();
                break;
            case ["fill"]:
                Task.WaitAll(Enumerable.Range(0, 100).Select(number => _plain.SetStringAsync($"cart:{number}", "tea")));
                break;
            case ["set", var key]:
                _plain.SetString(key, "tea");
                break;
            case ["remove", var key]:
                _plain.Remove(key);
                break;
            case ["get", var key]:
                Console.WriteLine($"{key} is {_plain.GetString(key) ?? "missing"}");
                break;
            case ["lock", var kind, var seconds]:
                var lease = TimeSpan.FromSeconds(int.Parse(seconds, null));
                Locks.Add(Await(_cache.TryAcquireLockAsync("leader", new() { Lease = lease, AutoRenew = kind == "renewing" }))!);
                break;
            case ["wait-for-loss"]:
                Locks[^1].Lost.WaitHandle.WaitOne();
                break;
            case ["unlock"]:
                Locks[^1].DisposeAsync().AsTask().Wait();
                break;
            case ["block-pool"]:
                BlockPool();
                break;
            case ["stop"]:
                host.StopAsync().Wait();
                break;
            case ["dispose"]:
                host.Dispose();
                break;
            case ["at-exit", .. var later]:
                AppDomain.CurrentDomain.ProcessExit += (_, _) => RunStep(later);
                break;
            case ["pause"]:
                Console.WriteLine("paused");
                Console.ReadLine();
                break;
            case ["exit", var code]:
                Environment.Exit(int.Parse(code, null));
                break;
            default:
                throw new ArgumentException($"Unknown step: {string.Join(' ', step)}");
        }
    }

    private sealed class WarningPrinter : ILoggerProvider, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Warning;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public void Log<TState>(LogLevel level, EventId id, TState state, Exception? exception, Func<TState, Exception?, string> format) =>
            Console.WriteLine($"[{id.Id}] {format(state, exception)}");

        public void Dispose() { }
    }
}
