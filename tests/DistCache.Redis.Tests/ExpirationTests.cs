using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

internal sealed class ExpirationTests
{
    [Test]
    public async Task Expirations_ByTheApplicationsClock_AreExact()
    {
        var clock = new StoppedClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: clock.Register);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("SET", "k", "v", "EX", "100");
        clock.Advance(0.25);
        (string, string)[] steps =
        [
            ("PTTL k", ":99750"),
            ("TTL k", ":100"),
            ("PEXPIRETIME k", ":1000000100000"),
            ("EXPIRETIME k", ":1000000100"),
            ("PEXPIRE k 99750 GT", ":0"),
            ("PEXPIRE k 99750 LT", ":0"),
            ("PEXPIRE k 99751 GT", ":1"),
            ("EXPIREAT k 1000000010", ":1"),
            ("PTTL k", ":9750"),
            ("TIME", "*[\"1000000000\", \"250000\"]"),
            ("SET k v PXAT 1", "+OK"),
            ("GET k", "$-1"),
        ];
        foreach (var (command, reply) in steps)
        {
            Assert.That(await client.AskAsync(command.Split(' ')), Is.EqualTo(reply), command);
        }
    }

    [Test]
    public async Task SharedSession_AfterMicrosoftsCacheTouchedIt_StillSlides([Values(90, 90.5)] double seconds, [Values] bool isTheirs)
    {
        var clock = new StoppedClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: clock.Register);
        using var theirs = new RedisCache(
            new RedisCacheOptions
            {
                Configuration = $"127.0.0.1:{nodes.PortOf(0)},connectTimeout=30000,asyncTimeout=30000",
                InstanceName = "shop:",
            }
        );
        IDistributedCache ours = nodes.NodeOf(0).Caches.Strict;
        var options = new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromSeconds(seconds) };
        await (isTheirs ? theirs.SetStringAsync("session", "cart", options) : ours.SetStringAsync("shop:session", "cart", options));
        for (var i = 0; i < 6; i++)
        {
            clock.Advance(80);
            Assert.That(await (i % 3 == 0 ? theirs.GetStringAsync("session") : ours.GetStringAsync("shop:session")), Is.EqualTo("cart"));
        }

        clock.Advance(100);
        Assert.That(await theirs.GetStringAsync("session"), Is.Null);
    }

    [Test]
    public async Task SharedSession_InUseAtItsAbsoluteExpiration_Ends()
    {
        var clock = new StoppedClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: clock.Register);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync(
            "HMSET",
            "session",
            "absexp",
            $"{clock.GetUtcNow().AddSeconds(20).Ticks}",
            "sldexp",
            $"{10 * TimeSpan.TicksPerSecond}",
            "data",
            "cart"
        );
        await client.AskAsync("EXPIRE", "session", "10");
        foreach (var reply in new[] { "\"cart\"", "\"cart\"", "$-1" })
        {
            clock.Advance(8);
            Assert.That(await client.AskAsync("GET", "session"), Is.EqualTo(reply));
        }
    }

    [TestCase("PTTL", 40)]
    [TestCase("TYPE", 40)]
    [TestCase("GET", 100)]
    public async Task SlidingExpiration_InATransaction_IsRenewedOnlyByAUse(string command, int secondsLeft)
    {
        var clock = new StoppedClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: clock.Register);
        using var client = await nodes.ConnectAsync();
        var cache = nodes.Hosts[0].Services.GetRequiredService<IDistributedCache>();
        await cache.SetAsync("{k}a", [1], new() { SlidingExpiration = TimeSpan.FromSeconds(100) });
        clock.Advance(60);

        await client.ExecAsync("TYPE {k}a", $"{command} {{k}}a", "INCR {k}b");

        Assert.That(await client.AskAsync("TTL", "{k}a"), Is.EqualTo($":{secondsLeft}"));
    }
}
