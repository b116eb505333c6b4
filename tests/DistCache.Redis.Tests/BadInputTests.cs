using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>What a client may send by mistake or on purpose.</summary>
internal sealed class BadInputTests
{
    [TestCase("*1\r\n$4294967296\r\n", "-ERR Protocol error: invalid bulk length")]
    [TestCase("*1\r\n$-1\r\n", "-ERR Protocol error: invalid bulk length")]
    [TestCase("*1\r\n$x\r\n", "-ERR Protocol error: invalid bulk length")]
    [TestCase("*9999999\r\n", "-ERR Protocol error: invalid multibulk length")]
    [TestCase("*x\r\n", "-ERR Protocol error: invalid multibulk length")]
    [TestCase("*1\r\n*1\r\n*1\r\n*1\r\n", "-ERR Protocol error: expected '$', got '*'")]
    [TestCase("*1\r\n$4\r\nPINGxx", "-ERR Protocol error: expected CRLF behind the bulk string")]
    public async Task Malformed_IsAnsweredAndEndsTheConnection(string bytes, string error)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await PlainClient.ConnectAsync(nodes.PortOf(0));
        client.SendRaw(bytes);
        Assert.That(await client.ReadAsync(), Is.EqualTo(error));
        Assert.That(await client.ReadAsync(), Is.EqualTo("end"));
    }

    [Test]
    public async Task Arrays_NestedTenThousandDeep_AreRefusedAtTheSecond()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        client.SendRaw(string.Concat(Enumerable.Repeat("*1\r\n", 10_000)));
        Assert.That(await client.ReadAsync(), Is.EqualTo("-ERR Protocol error: expected '$', got '*'"));
    }

    [Test]
    public async Task Set_OfMoreThanTheBudget_IsOutOfMemory_AndTheOldValueStays([Values(Eviction.Lru, Eviction.None)] Eviction eviction)
    {
        await using var nodes = await RedisNodes.StartAsync(1, register: (_, services) =>
            services.PostConfigure<DistCacheOptions>(options => (options.Memory.SizeLimit, options.Memory.Eviction) = (4 << 20, eviction))
        );
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("SET", "k", "old");
        Assert.That(await client.AskAsync("SET", "k", new string('v', 5 << 20)), Does.StartWith("-OOM"));
        Assert.That(await client.AskAsync("GET", "k"), Is.EqualTo("\"old\""));
    }

    [Test]
    public async Task Commands_InPiecesAndMany_AreAnsweredInOrder()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await PlainClient.ConnectAsync(nodes.PortOf(0));
        foreach (var part in new[] { "*3\r\n$3\r\nSE", "T\r\n$1\r\nk\r\n$5\r\nva", "lue\r", "\nGET k\r\n*0\r\n\r\nping\n" })
        {
            client.SendRaw(part);
            await Task.Delay(10);
        }

        string[] replies = [await client.ReadAsync(), await client.ReadAsync(), await client.ReadAsync()];
        Assert.That(replies, Is.EqualTo(new[] { "+OK", "\"value\"", "+PONG" }));

        client.SendRaw(string.Concat(Enumerable.Range(0, 1_000).Select(static i => $"INCR n\r\nGET n\r\nGET k{i}\r\n")));
        for (var i = 1; i <= 1_000; i++)
        {
            Assert.That(await client.ReadAsync(), Is.EqualTo($":{i}"));
            Assert.That(await client.ReadAsync(), Is.EqualTo($"\"{i}\""));
            Assert.That(await client.ReadAsync(), Is.EqualTo("$-1"));
        }
    }

    [TestCase(false, "*[:1, :1]")]
    [TestCase(true, "*-1")]
    public async Task Transaction_OfAWatchedKey_HappensUnlessAnotherChangedIt(bool isChanged, string reply)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await PlainClient.ConnectAsync(nodes.PortOf(0));
        using var other = await PlainClient.ConnectAsync(nodes.PortOf(0));
        await client.AskAsync("WATCH", "n");
        if (isChanged)
        {
            await other.AskAsync("SET", "n", "5");
        }

        await client.AskAsync("MULTI");
        await client.AskAsync("INCR", "n");
        await client.AskAsync("EXPIRE", "n", "100");
        Assert.That(await client.AskAsync("EXEC"), Is.EqualTo(reply));
        Assert.That(await client.AskAsync("GET", "n"), Is.EqualTo(isChanged ? "\"5\"" : "\"1\""));
    }

    [Test]
    public async Task Password_WrongTenTimes_EndsTheConnection()
    {
        await using var nodes = await RedisNodes.StartAsync(1, static options => options.Password = "secret");
        using var client = await PlainClient.ConnectAsync(nodes.PortOf(0));
        Assert.That(await client.AskAsync("GET", "k"), Is.EqualTo("-NOAUTH Authentication required."));
        for (var i = 0; i < 10; i++)
        {
            Assert.That(await client.AskAsync("AUTH", $"guess {i}"), Does.StartWith("-WRONGPASS"));
        }

        Assert.That(await client.ReadAsync(), Is.EqualTo("end"));

        using var other = await PlainClient.ConnectAsync(nodes.PortOf(0));
        other.SendRaw("*1\r\n$100000\r\n");
        Assert.That(await other.ReadAsync(), Is.EqualTo("-ERR Protocol error: unauthenticated bulk length"));

        using var third = await PlainClient.ConnectAsync(nodes.PortOf(0));
        Assert.That(await third.AskAsync("AUTH", "default", "secret"), Is.EqualTo("+OK"));
        Assert.That(await third.AskAsync("GET", "k"), Is.EqualTo("$-1"));
    }

    [Test]
    public async Task Keys_OfLocks_AreRefused()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await PlainClient.ConnectAsync(nodes.PortOf(0));
        Assert.That(await client.AskAsync("SET", "\xffjob", "x"), Does.StartWith("-ERR a key cannot begin with"));
        Assert.That(await client.AskAsync("SET", "\xfejob\0", "x"), Is.EqualTo("+OK"));
        Assert.That(await client.AskAsync("GET", "\xfejob\0"), Is.EqualTo("\"x\""));
        Assert.That(await client.AskAsync("SET", new string('k', 5_000), "x"), Does.StartWith("-ERR the key has 5000 bytes"));
    }

    [Test]
    public void Port_BeyondLoopbackWithoutPassword_DoesNotOpen() =>
        Assert.That(
            async () => await RedisNodes.StartAsync(1, listen: "0.0.0.0:0"),
            Throws.InvalidOperationException.With.Message.Contains("RedisPortOptions.Password")
        );
}
