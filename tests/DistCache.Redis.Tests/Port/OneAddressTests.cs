using DistCache.Redis.Scripts;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>In single-server mode, a client cannot choose its node.</summary>
[Category("Slow")]
internal sealed class OneAddressTests
{
    private static readonly string Loaded = Script.HashOf("return 1"u8);
    private static readonly string Evaluated = Script.HashOf("return 2"u8);

    [Test]
    public async Task Scripts_OfOneNode_AreKnownOnAnotherUntilTheyAreFlushed()
    {
        await using var nodes = await StartAsync(2);
        using PlainClient first = await nodes.ConnectAsync(),
            second = await nodes.ConnectAsync(1);
        await SendScriptsAsync(first);
        await first.ExpectAsync("FLUSHALL", "+OK");
        await ExpectScriptsAsync(second);

        await second.ExpectAsync("SCRIPT FLUSH", "+OK");
        await first.ExpectAsync($"SCRIPT EXISTS {Loaded} {Evaluated}", "*[:0, :0]");
        Assert.That(await first.AskAsync("EVALSHA", Loaded, "0"), Does.StartWith("-NOSCRIPT"));

        await SendScriptsAsync(first);
        await ExpectScriptsAsync(second);
    }

    [Test]
    public async Task Scripts_WhenAllNodesAreReplaced_Stay([Values] bool joinsLater)
    {
        await using var old = await StartAsync(joinsLater ? 2 : 3);
        using (var client = await old.ConnectAsync())
        {
            await SendScriptsAsync(client);
        }

        await using var added = joinsLater ? await StartAsync(1, old.Seed) : null;
        await old.StopAsync(0);
        await old.StopAsync(1);

        using var survivor = await (added?.ConnectAsync() ?? old.ConnectAsync(2));
        await ExpectScriptsAsync(survivor);
    }

    [Test]
    public async Task Script_WhoseMessageWasLost_IsFetched([Values] bool isCalled)
    {
        await using var nodes = await StartAsync(2);
        var stored = nodes.Hosts[0].Services.GetRequiredService<NodePorts>().StoredScripts;
        stored.Add(new StoredScript(Loaded, "return 1"u8.ToArray(), IsLoaded: true, stored.NextClock()));
        using var client = await nodes.ConnectAsync(1);

        await client.ExpectAsync(isCalled ? $"EVALSHA {Loaded} 0" : $"SCRIPT EXISTS {Loaded}", isCalled ? ":1" : "*[:1]");
    }

    [Test]
    public async Task Scripts_WhileTheCacheEvicts_Stay()
    {
        await using var nodes = await RedisNodes.StartAsync(
            1,
            static options => options.SingleServer = true,
            register: static (_, services) => services.Configure<DistCacheOptions>(static options => options.Memory.SizeLimit = 16 << 20)
        );
        using var client = await nodes.ConnectAsync();
        await SendScriptsAsync(client);

        for (var i = 0; i < 1_000; i++)
        {
            await client.AskAsync("SET", $"{i}", new string('x', 30_000));
        }

        Assert.That(await client.AskAsync("DBSIZE"), Is.Not.EqualTo(":1000"));
        await ExpectScriptsAsync(client);
    }

    [Test]
    public async Task Kill_ThroughAnotherNode_EndsTheScript()
    {
        await using var nodes = await StartAsync(2);
        using var client = await nodes.ConnectAsync(1);
        using var killed = new ManualResetEventSlim();
        var scripts = nodes.Hosts[0].Services.GetRequiredService<NodePorts>().Scripts;

        // A real loop would hold up the heavy scripts of other tests.
        var running = scripts.RunAsync(Wait.DefaultTimeout, budget =>
        {
            killed.Wait(Wait.DefaultTimeout);
            budget.Check();
            return true;
        });
        await Wait.UntilAsync(async () => await client.AskAsync("SCRIPT", "KILL") == "+OK");
        killed.Set();

        Assert.That(() => running, Throws.Exception.With.Message.Contains("Script killed"));
    }

    [Test]
    public async Task Clients_OfTwoNodes_AreCountedAndUnblockedThroughEither()
    {
        await using var nodes = await StartAsync(2);
        using PlainClient far = await nodes.ConnectAsync(),
            near = await nodes.ConnectAsync(1),
            tool = await nodes.ConnectAsync(1);
        var (farId, nearId) = ((await far.AskAsync("CLIENT", "ID"))[1..], (await near.AskAsync("CLIENT", "ID"))[1..]);
        far.Send("BLPOP", "l", "0");
        near.Send("BLPOP", "l", "0");
        await tool.UntilInfoAsync("connected_clients:3\r\nblocked_clients:2");

        await tool.ExpectAsync($"CLIENT UNBLOCK {farId} ERROR\nCLIENT UNBLOCK {farId}\nCLIENT UNBLOCK {nearId}", ":1", ":0", ":1");

        await far.ExpectAsync("PING", "-UNBLOCKED client unblocked via CLIENT UNBLOCK", "+PONG");
        await near.ExpectAsync("PING", "*-1", "+PONG");
    }

    [Test]
    public async Task Scan_ChangingItsNodeForEachPage_FindsAllKeys()
    {
        await using var nodes = await StartAsync(2);
        using PlainClient first = await nodes.ConnectAsync(),
            second = await nodes.ConnectAsync(1);
        string[] keys = [.. Enumerable.Range(0, 2_000).Select(static i => $"key:{i}")];
        await first.AskAsync(["MSET", .. keys.SelectMany(static key => new[] { key, "v" })]);

        var (found, cursor) = (new HashSet<string>(), "0");
        for (var page = 0; page == 0 || (cursor != "0" && page < keys.Length); page++)
        {
            var reply = await (page % 2 == 0 ? first : second).AskAsync("SCAN", cursor);
            string[] words = [.. reply.Split('"').Where(static (_, i) => i % 2 == 1)];
            cursor = words[0];
            found.UnionWith(words[1..]);
        }

        Assert.That(found, Has.Count.EqualTo(keys.Length));
    }

    private static Task<RedisNodes> StartAsync(int count, string? seed = null) =>
        RedisNodes.StartAsync(count, static options => options.SingleServer = true, seed: seed);

    private static Task SendScriptsAsync(PlainClient client) =>
        client.ExpectAsync("SCRIPT LOAD 'return 1'\nEVAL 'return 2' 0", $"\"{Loaded}\"", ":2");

    private static Task ExpectScriptsAsync(PlainClient client) =>
        client.ExpectAsync($"EVALSHA {Loaded} 0\nEVALSHA {Evaluated} 0\nSCRIPT EXISTS {Loaded} x", ":1", ":2", "*[:1, :0]");
}
