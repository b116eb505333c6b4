using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Benchmarks.Peers;

/// <summary>Nodes with the default settings: one in this process, and each of the others in a process of its own.</summary>
internal sealed class DefaultCluster : IAsyncDisposable
{
    private readonly List<ChildProcess> _others = [];
    private IHost? _host;

    public IDistributedCache Cache => _host!.Services.GetRequiredService<IDistributedCache>();

    /// <summary>Is one of the other nodes, until the standard input ends.</summary>
    public static async Task ServeAsync(Arguments arguments)
    {
        using var host = await JoinAsync(
            arguments.Text("listen", ""),
            arguments.Text("seeds", "").Split(','),
            arguments.Number("megabytes", 0)
        );
        Console.WriteLine("ready");
        await Task.Factory.StartNew(Console.In.ReadToEnd, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
    }

    /// <param name="nodes">The number of nodes.</param>
    /// <param name="megabytes">The budget of each node; 0 for the default.</param>
    public async Task StartAsync(int nodes, int megabytes)
    {
        string[] seeds = [.. FreePorts.Take(nodes).Select(static port => $"127.0.0.1:{port}")];
        foreach (var listen in seeds[1..])
        {
            _others.Add(
                ThisProgram.Start([
                    "peer",
                    "default-node",
                    $"listen={listen}",
                    $"seeds={string.Join(',', seeds)}",
                    $"megabytes={megabytes}",
                ])
            );
        }

        _host = await JoinAsync(seeds[0], seeds, megabytes);
        await Task.WhenAll(_others.Select(static other => other.ReadAfterAsync("ready")));
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var other in _others)
        {
            await other.DisposeAsync();
        }

        _host?.Dispose();
    }

    /// <summary>Starts a node in this process, and waits until all seeds own keys.</summary>
    public static async Task<IHost> JoinAsync(string listen, string[] seeds, int megabytes, Action<IServiceCollection>? add = null)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddDistCache(options =>
        {
            (options.Cluster.Name, options.Cluster.Listen) = ("benchmark", listen);
            options.Memory.SizeLimit = megabytes > 0 ? (long)megabytes << 20 : options.Memory.SizeLimit;
            Array.ForEach(seeds, options.Cluster.Seeds.Add);
        });
        add?.Invoke(builder.Services);
        var host = builder.Build();
        await host.StartAsync();
        var cluster = host.Services.GetRequiredService<DistCacheCluster>();
        await Wait.UntilAsync(
            async () =>
                cluster.View.Members.Count(static member => member.ShareOfSlots > 0) == seeds.Length && await cluster.IsSafeToStopAsync(),
            "all nodes own keys"
        );
        return host;
    }
}
