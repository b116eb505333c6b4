using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>The collections from C#, and what a Redis client sees of them.</summary>
internal sealed class CollectionTests
{
    private RedisNodes _nodes = null!;
    private PlainClient _client = null!;
    private IDistCache _cache = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _nodes = await RedisNodes.StartAsync(1);
        _client = await PlainClient.ConnectAsync(_nodes.PortOf(0));
        _cache = _nodes.Hosts[0].Services.GetRequiredService<IDistCache>();
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        _client.Dispose();
        await _nodes.DisposeAsync();
    }

    [Test]
    public async Task List_OfBoth_IsOne()
    {
        var list = _cache.RedisList("list");
        Assert.That(await list.AddLastAsync(["b", "c", "b", "d"]), Is.EqualTo(4));
        Assert.That(await list.AddFirstAsync("a"), Is.EqualTo(5));
        Assert.That(await _client.AskAsync("RPUSH", "list", "e"), Is.EqualTo(":6"));
        Assert.That(await list.RemoveAsync("b"), Is.EqualTo(2));
        Assert.That(await _client.AskAsync("LRANGE", "list", "0", "-1"), Is.EqualTo("*[\"a\", \"c\", \"d\", \"e\"]"));
        Assert.That(await list.GetRangeAsync(1, -2), Is.EqualTo(new RedisItem[] { "c", "d" }));
        Assert.That(await list.RemoveFirstAsync(), Is.EqualTo((RedisItem)"a"));
        Assert.That((await list.RemoveLastAsync()).ToString(), Is.EqualTo("e"));
        await list.TrimAsync(0, 0);
        Assert.That(await list.CountAsync(), Is.EqualTo(1));

        Assert.That(await list.RemoveLastAsync(), Is.EqualTo((RedisItem)"c"));
        Assert.That(await list.RemoveLastAsync(), Is.Null);
        Assert.That(await _client.AskAsync("EXISTS", "list"), Is.EqualTo(":0"), "the last item's removal removes the entry");
    }

    [Test]
    public async Task Set_OfBoth_IsOne()
    {
        var set = _cache.RedisSet("set");
        byte[] bytes = [0, 0xFF];
        Assert.That(await set.AddAsync(["a", "b", "a"]), Is.EqualTo(2));
        Assert.That(await set.AddAsync(bytes), Is.True);
        Assert.That(await set.AddAsync("a"), Is.False);
        Assert.That(await _client.AskAsync("SISMEMBER", "set", "\0\xff"), Is.EqualTo(":1"));
        Assert.That(await _client.AskAsync("SREM", "set", "a"), Is.EqualTo(":1"));
        Assert.That(await set.ContainsAsync("a"), Is.False);
        Assert.That(await set.RemoveAsync("b"), Is.True);
        Assert.That(await set.GetAllAsync(), Is.EqualTo(new RedisItem[] { bytes }));
        Assert.That(await set.CountAsync(), Is.EqualTo(1));
    }

    [Test]
    public async Task Hash_OfBoth_IsOne()
    {
        var hash = _cache.RedisHash("hash");
        Assert.That(await hash.SetAsync([("name", "Ada"), ("visits", "41")]), Is.EqualTo(2));
        Assert.That(await hash.SetAsync("name", "Grace"), Is.False);
        Assert.That(await hash.IncrementAsync("visits"), Is.EqualTo(42));
        Assert.That(await _client.AskAsync("HGETALL", "hash"), Is.EqualTo("*[\"name\", \"Grace\", \"visits\", \"42\"]"));
        await _client.AskAsync("HSET", "hash", "city", "Arlington");
        Assert.That((await hash.GetAllAsync())["city"].ToString(), Is.EqualTo("Arlington"));
        Assert.That(await hash.GetAsync("none"), Is.Null);
        Assert.That(await hash.RemoveAsync("city"), Is.True);
        Assert.That(await hash.CountAsync(), Is.EqualTo(2));
        Assert.That(
            async () => await hash.IncrementAsync("name"),
            Throws.InvalidOperationException.With.Message.EqualTo("The hash was not changed: hash value is not an integer.")
        );
    }

    [Test]
    public async Task SortedSet_OfBoth_IsOne()
    {
        var set = _cache.RedisSortedSet("scores");
        Assert.That(await set.AddAsync([("a", 1.5), ("b", double.PositiveInfinity), ("c", 1e20)]), Is.EqualTo(3));
        Assert.That(await set.AddAsync("a", 2), Is.False);
        Assert.That(await set.IncrementAsync("d", -0.25), Is.EqualTo(-0.25));
        Assert.That(
            await _client.AskAsync("ZRANGE", "scores", "0", "-1", "WITHSCORES"),
            Is.EqualTo("*[\"d\", \"-0.25\", \"a\", \"2\", \"c\", \"1e+20\", \"b\", \"inf\"]")
        );
        await _client.AskAsync("ZADD", "scores", "7", "e");
        Assert.That(
            await set.GetRangeAsync(0, 1, descending: true),
            Is.EqualTo(new (RedisItem, double)[] { ("b", double.PositiveInfinity), ("c", 1e20) })
        );
        Assert.That(await set.GetByScoreAsync(2, 7), Is.EqualTo(new (RedisItem, double)[] { ("a", 2), ("e", 7) }));
        Assert.That(
            (await set.GetRankAsync("d"), await set.GetRankAsync("d", descending: true), await set.GetRankAsync("none")),
            Is.EqualTo((0, 4, (int?)null))
        );
        Assert.That((await set.GetScoreAsync("e"), await set.GetScoreAsync("none")), Is.EqualTo((7.0, (double?)null)));
        Assert.That(await set.RemoveByScoreAsync(double.NegativeInfinity, 2), Is.EqualTo(2));
        Assert.That(await set.RemoveAsync("b"), Is.True);
        Assert.That(await set.CountAsync(), Is.EqualTo(2));
    }

    [Test]
    public async Task Collection_OfAnotherType_SaysWhatItIs()
    {
        await _client.AskAsync("SET", "text", "x");
        Assert.That(
            async () => await _cache.RedisList("text").AddLastAsync("a"),
            Throws.InvalidOperationException.With.Message.EqualTo(
                "The key holds a string, and a list was expected. Use another key, or remove the entry first."
            )
        );
        Assert.That(await _client.AskAsync("GET", "text"), Is.EqualTo("\"x\""));
    }

    [Test]
    public async Task BadInput_IsRefused()
    {
        Assert.That(() => _cache.RedisSet(null!), Throws.ArgumentNullException);
        Assert.That(
            async () => await _cache.RedisSet("bad").AddAsync((string)null!),
            Throws.ArgumentException.With.Message.Contains("is null")
        );
        Assert.That(async () => await _cache.RedisSet("bad").AddAsync(["a", (string)null!]), Throws.ArgumentException);
        Assert.That(
            async () => await _cache.RedisSortedSet("bad").AddAsync("a", double.NaN),
            Throws.ArgumentException.With.Message.Contains("NaN")
        );
        Assert.That(
            async () => await _cache.RedisSet(new string('k', 5_000)).AddAsync("a"),
            Throws.ArgumentException.With.Message.Contains("5000 bytes")
        );
        Assert.That(
            async () => await _cache.RedisList("bad").AddLastAsync(new byte[64 << 20]),
            Throws.ArgumentException.With.Message.Contains("Memory.MaximumValueBytes")
        );
        Assert.That(
            async () => await _cache.RedisSet("bad").AddAsync("a", new CancellationToken(canceled: true)),
            Throws.InstanceOf<OperationCanceledException>()
        );
        Assert.That(await _cache.RedisSortedSet("bad").AddAsync([]), Is.Zero);
        Assert.That(await _client.AskAsync("EXISTS", "bad"), Is.EqualTo(":0"));

        // Empty keys and members are ordinary ones.
        Assert.That(await _cache.RedisSet("").AddAsync(""), Is.True);
        Assert.That(await _client.AskAsync("SMEMBERS", ""), Is.EqualTo("*[\"\"]"));
    }

    [Test]
    public async Task TenThousandMembers_InOneCall_AreOneEntry()
    {
        var members = Enumerable.Range(0, 10_000).Select(static i => (RedisItem)$"member {i}").ToArray();
        Assert.That(await _cache.RedisSet("many").AddAsync(members), Is.EqualTo(members.Length));
        Assert.That(await _client.AskAsync("SCARD", "many"), Is.EqualTo(":10000"));
        Assert.That(members.ToHashSet().SetEquals(await _cache.RedisSet("many").GetAllAsync()));
    }

    [Test]
    public async Task WhenCreated_CountsForNewCollectionsOnly()
    {
        await _cache
            .RedisList("short", new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromSeconds(100) })
            .AddLastAsync("a");
        await _cache
            .RedisList("short", new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromSeconds(10_000) })
            .AddLastAsync("b");
        Assert.That(
            await _client.AskAsync("TTL", "short"),
            Is.AnyOf(Enumerable.Range(1, 100).Select(static seconds => $":{seconds}").ToArray())
        );
        await _cache.RedisList("long").AddLastAsync("a");
        Assert.That(await _client.AskAsync("TTL", "long"), Is.EqualTo(":-1"));
    }

    [Test]
    public async Task ManyWriters_LoseNothing()
    {
        await _cache.RedisList("other").AddLastAsync("from another node");
        var cache = InterruptedCache.Of(_cache, async () => await _cache.SetAsync("shared", (await _cache.GetAsync("other"))!.Value));
        await Task.WhenAll(Enumerable.Range(0, 200).Select(async i => await cache.RedisList("shared").AddLastAsync($"{i}")));
        Assert.That(
            (await _cache.RedisList("shared").GetRangeAsync()).Select(static item => item.ToString()),
            Is.EquivalentTo([.. Enumerable.Range(0, 200).Select(static i => $"{i}"), "from another node"])
        );
    }

    /// <summary>A command that went on would find that the entry has changed, and be made again on top of the caller's next one.</summary>
    [Test]
    public async Task Command_CancelledBetweenItsReadAndItsWrite_DoesNotReplaceTheNextOne()
    {
        using var cancellation = new CancellationTokenSource();
        await _cache.RedisHash("newest").SetAsync("field", "newest");
        var cache = InterruptedCache.Of(_cache, async () =>
        {
            await cancellation.CancelAsync();
            await _cache.SetAsync("cancelled", (await _cache.GetAsync("newest"))!.Value);
        });

        Assert.CatchAsync<OperationCanceledException>(async () =>
            await cache.RedisHash("cancelled").SetAsync("field", "older", cancellation.Token)
        );
        Assert.That(await _cache.RedisHash("cancelled").GetAsync("field"), Is.EqualTo((RedisItem)"newest"));
    }

    [Test]
    public async Task Collections_WithoutARedisPort_Work()
    {
        var services = new ServiceCollection();
        services.AddDistCache();
        await using var provider = services.BuildServiceProvider();
        var set = provider.GetRequiredService<IDistCache>().RedisSet("set");
        await set.AddAsync("a");
        Assert.That(await set.ContainsAsync("a"), Is.True);
    }

    /// <summary>Lets another caller store the entry between the first read and the write that follows.</summary>
    [SuppressMessage("Performance", "CA1852:Seal internal types", Justification = "DispatchProxy makes a class that derives from it.")]
    private class InterruptedCache : DispatchProxy
    {
        private IDistCache _inner = null!;
        private Func<Task>? _interrupt;

        public static IDistCache Of(IDistCache inner, Func<Task> interrupt)
        {
            var cache = Create<IDistCache, InterruptedCache>();
            ((InterruptedCache)cache)._inner = inner;
            ((InterruptedCache)cache)._interrupt = interrupt;
            return cache;
        }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
        {
            if (targetMethod!.Name == nameof(IDistCache.TrySetAsync))
            {
                Interlocked.Exchange(ref _interrupt, null)?.Invoke().GetAwaiter().GetResult();
            }

            return targetMethod.Invoke(_inner, args);
        }
    }
}
