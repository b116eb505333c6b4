using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>A node in a process of its own. It prints its Redis port, and stops at the end of its input.</summary>
internal static class NodeProcess
{
    /// <param name="seed">The node to join; none to stay alone.</param>
    public static ChildProcess Start(params string[] seed) =>
        ChildProcess.Start(Programs.DotNet, [typeof(NodeProcess).Assembly.Location, ClusterNames.OfThisTest, .. seed]);

    /// <summary>Starts a client node with the settings of <see cref="HangingClientTests"/>.</summary>
    public static ChildProcess StartClient(string seed) => Start(seed, nameof(ClusterRole.Client));

    /// <summary>Starts a node that is alone, with a limit for the garbage collector's heap.</summary>
    public static ChildProcess StartCapped(long heapBytes) =>
        ChildProcess.Start(
            Programs.DotNet,
            [typeof(NodeProcess).Assembly.Location, ClusterNames.OfThisTest],
            new ProcessOptions { Environment = { ["DOTNET_GCHeapHardLimit"] = $"{heapBytes:X}" } }
        );

    private static async Task Main(string[] arguments)
    {
        // A lack of memory could have hit the application, even if the port catches the exception.
        AppDomain.CurrentDomain.FirstChanceException += static (_, thrown) =>
        {
            if (thrown.Exception is OutOfMemoryException)
            {
                Console.WriteLine(nameof(OutOfMemoryException));
            }
        };
        await using var nodes = await RedisNodes.StartAsync(1, seed: arguments.ElementAtOrDefault(1), register: (_, services) =>
            services.Configure<DistCacheOptions>(options =>
            {
                options.Cluster.Name = arguments[0];
                if (arguments is [_, _, nameof(ClusterRole.Client)])
                {
                    (options.Cluster.Role, options.Cluster.Profile) = (ClusterRole.Client, ClusterProfile.Lan);
                    options.Replication.Timeout = HangingClientTests.ReplicationTimeout;
                }
            })
        );
        Console.WriteLine(nodes.PortOf(0));
        await Task.Factory.StartNew(Console.In.ReadToEnd, TaskCreationOptions.LongRunning);
    }
}
