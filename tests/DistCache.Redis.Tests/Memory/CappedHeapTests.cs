using System.Globalization;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>Clients ask an application with a heap of 256 MiB for far more than that at once.</summary>
[Category("Processes")]
[NonParallelizable]
internal sealed class CappedHeapTests
{
    private const int Clients = 20;

    [Test]
    public async Task LargeCommands_FromManyClients_LeaveTheApplicationItsMemory([Values] bool isAlone)
    {
        await using var peer = isAlone
            ? null
            : await RedisNodes.StartAsync(1, register: static (_, services) => services.Configure<DistCacheOptions>(OpenForPeers));
        await using var node = NodeProcess.StartInApplication(256 << 20, peer is null ? [] : [peer.Seed]);
        var port = int.Parse(await node.ReadLineAsync(), CultureInfo.InvariantCulture);
        await Wait.UntilAsync(() => peer?.IsSettled(0, owners: 2) != false);
        using var client = await PlainClient.ConnectAsync(port);
        await client.ExpectAsync("SETRANGE text 9999999 x", ":10000000");
        for (var start = 0; start < 60_000; start += 20_000)
        {
            await client.AskAsync(["SADD", "set", .. Enumerable.Range(start, 20_000).Select(static i => $"{i:D40}")]);
        }

        if (isAlone)
        {
            Assert.That(await client.AskAsync("SET", "huge", new string('x', 60_000_000)), Is.EqualTo("+OK"));
            await AskAtOnceAsync(port, "APPEND huge x", "-OOM nothing was changed");
        }

        await AskAtOnceAsync(port, "SETBIT bits 480000000 1", "-OOM nothing was changed");
        await AskAtOnceAsync(port, "GETRANGE text -1 -1", "\"x\"");
        await AskAtOnceAsync(port, "COPY text copy REPLACE", ":1");
        await AskAtOnceAsync(port, "SUNIONSTORE union set set", ":60000");
        node.CloseInput();
        Assert.That((await node.WaitForExitAsync()).Log, Does.Match("served [1-9]").And.Not.Contain(nameof(OutOfMemoryException)));
    }

    private static void OpenForPeers(DistCacheOptions options)
    {
        NodeProcess.AllowLargeValues(options);
        (options.Cluster.Listen, options.Cluster.Name) = ("127.0.0.1:0", ClusterNames.OfThisTest);
        options.Replication.Timeout = TimeSpan.FromSeconds(20);
    }

    private static async Task AskAtOnceAsync(int port, string command, string expected)
    {
        Assert.That(await Task.WhenAll(Enumerable.Range(0, Clients).Select(_ => AskAsync())), Has.All.StartsWith(expected), command);

        async Task<string> AskAsync()
        {
            using var client = await PlainClient.ConnectAsync(port);
            return await client.AskAsync(command.Split(' '));
        }
    }
}
