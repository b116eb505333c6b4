using DistCache.Storage;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Redis.Tests;

/// <summary>What <c>MEMORY</c>, <c>OBJECT</c> and <c>SORT</c> do where a comparison with Redis cannot show it.</summary>
internal sealed class ToolCommandTests
{
    [Test]
    public async Task MemoryAndObject_OfAKey_DescribeTheStoredEntry()
    {
        const int Plain = EntryHeader.Bytes + 1 + 3;
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        var sliding = new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromHours(1) };
        await nodes.NodeOf(0).Caches.Items.SetAsync("s", "123"u8.ToArray(), sliding);

        await client.ExpectAsync("MEMORY USAGE s", $":{Plain + StoredExpiration.WindowBytes}");
        await client.ExpectAsync("SET k 123\nMEMORY USAGE k SAMPLES 0\nOBJECT ENCODING k", "+OK", $":{Plain}", "\"raw\"");
        await client.ExpectAsync("EXPIRE k 9000\nMEMORY USAGE k", ":1", $":{Plain + StoredExpiration.AbsoluteBytes}");
        Assert.That(await client.AskAsync("OBJECT", "IDLETIME", "k"), Does.Contain("not supported"));
        Assert.That(await client.AskAsync("OBJECT", "FREQ", "k"), Does.Contain("not supported"));
    }

    [TestCase("#", 1_000)]
    [TestCase("large*", 1)]
    public async Task Sort_WhoseResultExceedsTheBudget_IsRefusedAndStoresNothing(string pattern, int times)
    {
        await using var nodes = await RedisNodes.StartAsync(1, static options => options.CommandMemoryLimit = 1 << 20);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync(["RPUSH", "l", .. Enumerable.Repeat("1", 100)]);
        await client.AskAsync("SET", "large1", new string('x', 50_000));
        string[] sort = ["SORT", "l", .. Enumerable.Range(0, times).SelectMany(_ => new[] { "GET", pattern })];

        Assert.That(await client.AskAsync(sort), Does.StartWith("-OOM"));
        Assert.That(await client.AskAsync([.. sort, "STORE", "out"]), Does.StartWith("-OOM"));
        await client.ExpectAsync($"EXISTS out\nSORT l GET {pattern} LIMIT 0 1 STORE out", ":0", ":1");
    }

    [Test]
    [Category("Slow")]
    public async Task Sort_IntoItsOwnKey_LosesNoConcurrentPush()
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        using PlainClient sorter = await nodes.ConnectAsync(),
            pusher = await nodes.ConnectAsync(1);

        for (var i = 0; i < 40; i++)
        {
            await Task.WhenAll(sorter.AskAsync("SORT", "l", "BY", "w*", "STORE", "l"), pusher.AskAsync("RPUSH", "l", $"{i}"));
        }

        await pusher.ExpectAsync("LLEN l", ":40");
    }
}
