using System.Globalization;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>A client node with a Redis port hangs, in a process of its own.</summary>
[Category("Processes")]
[NonParallelizable]
internal sealed class HangingClientTests
{
    /// <summary>Longer than it takes to declare the client dead, so a command that waits for the client outlasts it.</summary>
    public static readonly TimeSpan ReplicationTimeout = TimeSpan.FromSeconds(6);

    [TestCase("FLUSHDB", "+OK")]
    [TestCase("PUBLISH news hello", ":0")]
    public async Task Command_WhileAClientNodeHangs_SucceedsBeforeTheClientIsDeclaredDead(string command, string reply)
    {
        await using var nodes = await RedisNodes.StartAsync(1, register: static (_, services) => services.Configure<DistCacheOptions>(
                static options =>
                {
                    (options.Cluster.Listen, options.Cluster.Name) = ("127.0.0.1:0", ClusterNames.OfThisTest);
                    options.Replication.Timeout = ReplicationTimeout;
                }
            ));
        await using var hanging = NodeProcess.StartClient(nodes.Seed);
        using var atClient = await PlainClient.ConnectAsync(int.Parse(await hanging.ReadLineAsync(), CultureInfo.InvariantCulture));
        using var atServer = await nodes.ConnectAsync();
        await Wait.UntilAsync(() => nodes.NodeOf(0).Engine.Context.Routing.Current.Others.Any(), "the server knows the client");

        // With a read the client takes the lease that a clear must wait for.
        await atServer.ExpectAsync("SET key old", "+OK");
        await atClient.ExpectAsync("GET key", "\"old\"");
        hanging.Pause();

        for (var i = 0; i < 3; i++)
        {
            await atServer.ExpectAsync(command, reply);
        }

        Assert.That(
            nodes.NodeOf(0).Engine.Context.Routing.Current.Others,
            Is.Not.Empty,
            "The commands have waited for the death of the client."
        );
    }
}
