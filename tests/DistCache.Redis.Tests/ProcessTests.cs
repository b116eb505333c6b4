using System.Globalization;
using System.Net.Sockets;
using StackExchange.Redis;

namespace DistCache.Redis.Tests;

/// <summary>With a node in a process of its own.</summary>
[Category("Processes")]
[NonParallelizable]
internal sealed class ProcessTests
{
    private const int Keys = 30;

    [Test]
    [CancelAfter(180_000)]
    public async Task Node_KilledUnderLoad_StackExchangeRedisAndIoredisFollow(CancellationToken token)
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        await using var third = NodeProcess.Start(nodes.Seed);
        var port = await third.ReadLineAsync();
        await nodes.UntilNamesAsync(0, ports: 3);
        await nodes.UntilNamesAsync(1, ports: 3);
        await Wait.UntilAsync(async () => await nodes.NodeOf(0).Caches.Cluster.IsSafeToStopAsync(token));

        await using var script = Ioredis.Start("follow.mjs", $"{nodes.PortOf(0)}");
        await using var client = await ConnectionMultiplexer.ConnectAsync(
            $"127.0.0.1:{nodes.PortOf(0)},connectTimeout=30000,asyncTimeout=1000,configCheckSeconds=1"
        );
        Assert.That(client.GetEndPoints().Select(static address => $"{address}"), Does.Contain($"127.0.0.1:{port}"));
        Assert.That(await script.ReadLineAsync(), Is.EqualTo("nodes 3"));

        var (database, rounds, last) = (client.GetDatabase(), 0, int.MaxValue);
        var load = Task.Run(
            async () =>
            {
                for (; rounds < Volatile.Read(ref last); Interlocked.Increment(ref rounds))
                {
                    await ForRoundAsync(rounds, key => database.StringSetAsync(key, key));
                }
            },
            token
        );
        await Wait.UntilAsync(() => Volatile.Read(ref rounds) > 2);
        await third.KillAsync();
        Volatile.Write(ref last, Volatile.Read(ref rounds) + 3);
        script.CloseInput();
        await load;
        for (var round = 0; round < rounds; round++)
        {
            Assert.That(await ForRoundAsync(round, async key => await database.StringGetAsync(key) == key), Is.All.True);
        }

        Assert.That((await script.WaitForExitAsync()).Log, Is.EqualTo("nodes 3\nnothing lost\n"));
    }

    /// <summary>Beside other tests, so many sockets could exceed the limit of this process.</summary>
    [Test]
    [CancelAfter(180_000)]
    public async Task Connections_TenThousandIdle_AreKeptAndTheNextIsClosed(CancellationToken token)
    {
        await using var node = NodeProcess.Start();
        var port = int.Parse(await node.ReadLineAsync(), CultureInfo.InvariantCulture);
        List<PlainClient> clients = [];
        try
        {
            while (clients.Count < 10_000)
            {
                clients.Add(await PlainClient.ConnectAsync(port));
                if (clients.Count % 100 == 0)
                {
                    // Also keeps the listener's backlog short.
                    Assert.That(await clients[^1].AskAsync("INCRBY", "n", "100"), Is.EqualTo($":{clients.Count}"));
                }
            }

            await Wait.UntilAsync(async () =>
                (await clients[0].AskAsync("INFO")).Contains("connected_clients:10000", StringComparison.Ordinal)
            );
            using var next = await PlainClient.ConnectAsync(port);
            Assert.That(await next.ReadAsync(), Is.EqualTo("-ERR max number of clients reached"));
            Assert.That(await next.ReadAsync(), Is.EqualTo("end"));
            Assert.That(await clients[1].AskAsync("GET", "n"), Is.EqualTo("\"10000\""));
        }
        catch (SocketException exception) when (exception.SocketErrorCode == SocketError.TooManyOpenSockets)
        {
            throw Programs.Missing("ulimit -n", "A process may not open 10,000 sockets here.");
        }
        finally
        {
            // The server first: the side that closes keeps its port for a minute.
            await node.KillAsync();
            clients.ForEach(static client => client.Dispose());
        }
    }

    private static Task<bool[]> ForRoundAsync(int round, Func<string, Task<bool>> ask) =>
        Task.WhenAll(Enumerable.Range(0, Keys).Select(i => ClientTests.AcrossFailoverAsync(() => ask($"net:{round}:{i}"))));
}
