namespace DistCache.Redis.Tests;

/// <summary>What one connection may make a node hold.</summary>
internal sealed class MemoryLimitTests
{
    private static readonly string Mebibyte = new('x', 1 << 20);

    [Test]
    public async Task Subscriber_ThatDoesNotRead_IsDisconnectedAndOneThatReadsIsNot()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using PlainClient slow = await nodes.ConnectAsync(),
            fast = await nodes.ConnectAsync();
        await slow.AskAsync("SUBSCRIBE", "news");
        await fast.AskAsync("SUBSCRIBE", "news");
        var message = new byte[Mebibyte.Length];
        for (var i = 0; i < 64; i++)
        {
            await nodes.NodeOf(0).Caches.Cluster.PublishAsync(Subscriptions.Prefix + "news", message);
            Assert.That((await fast.ReadAsync()).Length, Is.GreaterThan(message.Length));
        }

        using var other = await nodes.ConnectAsync();
        await Wait.UntilAsync(async () => (await other.AskAsync("INFO")).Contains("connected_clients:2", StringComparison.Ordinal));
    }

    [Test]
    public async Task Transaction_BeyondItsLimit_IsDiscarded()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("MULTI");
        for (var i = 0; i < 127; i++)
        {
            Assert.That(await client.AskAsync("SET", "k", Mebibyte), Is.EqualTo("+QUEUED"));
        }

        Assert.That(await client.AskAsync("SET", "k", Mebibyte), Does.StartWith("-ERR the transaction"));
        Assert.That(await client.AskAsync("EXEC"), Does.StartWith("-EXECABORT"));
        Assert.That(await client.AskAsync("EXISTS", "k"), Is.EqualTo(":0"));
    }

    [Test]
    public async Task Pipeline_OfLargeReplies_WaitsForTheClientToRead()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using PlainClient client = await nodes.ConnectAsync(),
            other = await nodes.ConnectAsync();
        await client.AskAsync("SET", "k", Mebibyte);
        client.SendRaw(string.Concat(Enumerable.Repeat("GET k\r\n", 64)) + "INCR n\r\n");
        await client.ReadAsync();
        Assert.That(await other.AskAsync("GET", "n"), Is.EqualTo("$-1"));
        for (var i = 1; i < 64; i++)
        {
            Assert.That((await client.ReadAsync()).Length, Is.EqualTo(Mebibyte.Length + 2));
        }

        Assert.That(await client.ReadAsync(), Is.EqualTo(":1"));
    }

    [Test]
    public async Task Reply_BeyondItsLimit_IsAnError()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("SET", "k", Mebibyte);
        Assert.That((await client.AskAsync(["MGET", .. Enumerable.Repeat("k", 257)]))[..15], Is.EqualTo("-ERR the values"));
        Assert.That(await client.AskAsync("STRLEN", "k"), Is.EqualTo($":{Mebibyte.Length}"));
    }
}
