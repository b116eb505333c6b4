namespace DistCache.Redis.Tests;

/// <summary>Scripts and moves whose keys share a slot, over real connections.</summary>
internal sealed class OneSlotTests
{
    private const string SessionScript =
        "redis.call('HSET', KEYS[1], 'absexp', ARGV[1], 'sldexp', ARGV[2], 'data', ARGV[4]) "
        + "if ARGV[3] ~= '-1' then redis.call('EXPIRE', KEYS[1], ARGV[3]) end return 1";

    [TestCase("RPUSH k a b", "WRONGTYPE", "LLEN", ":2")]
    [TestCase("HSET k a b", ":1", "HLEN", ":4")]
    [TestCase("SET k old", ":1", "GET", "\"data\"")]
    public async Task SessionScript_OnAnExistingKey_ReplacesOnlyAString(string setup, string reply, string read, string held)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync(setup.Split(' '));

        Assert.That(await client.AskAsync("EVAL", SessionScript, "1", "k", "-1", "-1", "-1", "data"), Does.Contain(reply));
        Assert.That(await client.AskAsync(read, "k"), Is.EqualTo(held));
    }

    [Test]
    [Category("Slow")]
    public async Task Script_BesideCommandsOnItsSecondKey_IsNeverStoredInPart([Values(1, 3)] int count)
    {
        const string Script = "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])";
        await using var nodes = await RedisNodes.StartAsync(count);

        await Task.WhenAll(
            Enumerable
                .Range(0, 6)
                .Select(async number =>
                {
                    using var client = await nodes.ConnectAsync(number % count);
                    for (var i = 0; i < 30; i++)
                    {
                        Assert.That(
                            await client.AskAsync(number < 3 ? ["INCR", "{k}b"] : ["EVAL", Script, "2", "{k}a", "{k}b"]),
                            Does.StartWith(":")
                        );
                    }
                })
        );

        using var reader = await nodes.ConnectAsync();
        Assert.That(await reader.AskAsync("MGET", "{k}a", "{k}b"), Is.EqualTo("*[\"90\", \"180\"]"));
    }

    [TestCase(2, 1_500_000)]
    [TestCase(200, 10)]
    [Category("Slow")]
    public async Task Script_WithLargeOrManyValues_IsStoredThroughEachNode(int keys, int length)
    {
        const string Script = "for i = 1, tonumber(ARGV[1]) do redis.call('setrange', '{k}' .. i, ARGV[2], ARGV[3]) end return 1";
        await using var nodes = await RedisNodes.StartAsync(2);
        for (var node = 0; node < 2; node++)
        {
            using var client = await nodes.ConnectAsync(node);
            Assert.That(await client.AskAsync("EVAL", Script, "0", $"{keys}", $"{length}", $"{node}"), Is.EqualTo(":1"));
            Assert.That(await client.AskAsync("GETRANGE", $"{{k}}{keys}", $"{length}", "-1"), Is.EqualTo($"\"{node}\""));
        }
    }
}
