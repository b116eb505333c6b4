using System.Text;
using DistCache.Storage;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>Commands on values in the disk tier are answered as by a node that has them in memory.</summary>
[TestFixture(1)]
[TestFixture(2, Category = "Slow")]
internal sealed class DiskTierTests(int nodeCount)
{
    private const int MemoryBytes = 4 << 20;
    private const int FillerBytes = 16 << 10;

    private static readonly string Text = string.Join('-', Enumerable.Range(0, 1_000));

    /// <summary>A collection of these members is large enough to be sent as patches.</summary>
    private static readonly string Members = string.Join(' ', Enumerable.Range(1_000_000, 4_000));

    /// <summary>How a key K is created, the command that finds it on disk, and the command that shows the result.</summary>
    private static readonly (string Create, string Use, string Check)[] Cases =
    [
        ($"SET K {Text}", "GET K", "STRLEN K"),
        ($"SET K {Text}", "MGET K K2", "TYPE K"),
        ($"SET K {Text}", "APPEND K end", "GET K"),
        ($"SET K {Text}", "EXPIRE K 10000", "GET K"),
        ($"SET K {Text}", "INCR K", "GET K"),
        ($"SET K {Text}", "SET K other NX", "GET K"),
        ($"SET K {Text}", "GETDEL K", "EXISTS K"),
        ($"SET K {Text}", "RENAME K K2", "MGET K K2"),
        ($"SET K {Text}", "EVAL return(redis.call('append',KEYS[1],redis.call('get',KEYS[1]))) 1 K", "GET K"),
        ($"HSET K {Members}", "HSET K new 1", "HGETALL K"),
        ($"HSET K {Members}", "GET K", "HLEN K"),
        ($"SADD K {Members}", "SREM K 1000007", "SMEMBERS K"),
        ($"ZADD K {Members}", "ZPOPMIN K", "ZRANGE K 0 -1"),
        ($"RPUSH K {Members}", "LPUSH K first", "LRANGE K 0 -1"),
    ];

    private DirectoryInfo _folder = null!;

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("distcache-tier-");

    [TearDown]
    public void DeleteFolder() => _folder.Delete(recursive: true);

    [Test]
    public async Task Commands_OnValuesOnDisk_AreAnsweredAsFromMemory_AndLeaveEqualCopies()
    {
        await using var nodes = await RedisNodes.StartAsync(nodeCount, register: AddTier);
        await using var plain = await RedisNodes.StartAsync(1);
        using PlainClient client = await nodes.ConnectAsync(),
            expected = await plain.ConnectAsync();
        EntryStore[] stores = [.. Enumerable.Range(0, nodeCount).Select(i => nodes.NodeOf(i).Engine.Context.Store)];
        await CompareAsync(static row => row.Create);
        await FloodAsync(nodes);
        Assert.That(
            stores.SelectMany(static store => Cases.Select((_, i) => Find(store, i).Outcome)),
            Is.All.EqualTo(LookupOutcome.OnDisk)
        );

        List<string> hashes = [];
        for (var i = 0; i < nodeCount; i++)
        {
            using var port = await nodes.ConnectAsync(i);
            hashes.AddRange(await port.ScanAsync("TYPE", "hash"));
        }

        Assert.That(hashes.Distinct(), Is.Not.Empty.And.EquivalentTo(await expected.ScanAsync("TYPE", "hash")));
        await CompareAsync(static row => row.Use);
        await CompareAsync(static row => row.Check);

        // The last case patches a list, which the replica too had on disk.
        await Wait.UntilAsync(() =>
            stores.All(store => Find(store, Cases.Length - 1) == Find(plain.NodeOf(0).Engine.Context.Store, Cases.Length - 1))
        );

        async Task CompareAsync(Func<(string Create, string Use, string Check), string> pick)
        {
            foreach (var (i, row) in Cases.Index())
            {
                string[] command = [.. pick(row).Split(' ').Select(word => word is "K" or "K2" ? $"{{{i}}}{word}" : word)];
                var reply = await client.AskAsync(command);
                Assert.That(
                    reply,
                    Is.EqualTo(await expected.AskAsync(command)).And.Not.Match("^-ERR (?!value is not an integer)"),
                    row.Use
                );
            }
        }
    }

    [Test]
    public async Task Set_OfValuesAboveTheFreeMemory_WaitsForTheDisk()
    {
        await using var nodes = await RedisNodes.StartAsync(nodeCount, register: AddTier);
        using var client = await nodes.ConnectAsync();
        await FloodAsync(nodes);

        for (var i = 0; i < 10; i++)
        {
            Assert.That(await client.AskAsync("SET", $"large:{i}", new string('v', MemoryBytes / 3)), Does.Contain("OK"));
        }

        Assert.That(
            Enumerable.Range(0, nodeCount).Select(i => nodes.NodeOf(i).Engine.Context.Store.Tier!.Statistics.EvictedUnmoved),
            Is.All.Zero
        );
    }

    private static (LookupOutcome Outcome, string Value) Find(EntryStore store, int index)
    {
        var buffer = new byte[2 * Members.Length];
        var outcome = store.Read(Encoding.UTF8.GetBytes($"{{{index}}}K"), buffer, renew: false, out _, out var length);
        return (outcome, outcome == LookupOutcome.Hit ? Convert.ToHexString(buffer, 0, length) : "");
    }

    private static async Task FloodAsync(RedisNodes nodes)
    {
        var cache = nodes.Hosts[0].Services.GetRequiredService<IDistributedCache>();
        for (var i = 0; i < 2 * MemoryBytes / FillerBytes; i++)
        {
            await cache.SetAsync($"flood:{i}", new byte[FillerBytes]);
        }
    }

    private void AddTier(int index, IServiceCollection services) =>
        services.Configure<DistCacheOptions>(options =>
        {
            options.Memory.SizeLimit = MemoryBytes;
            (options.DiskTier.Folder, options.DiskTier.SizeLimit) = (Path.Combine(_folder.FullName, $"{index}"), 256 << 20);
        });
}
