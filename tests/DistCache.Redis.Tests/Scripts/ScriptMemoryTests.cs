namespace DistCache.Redis.Tests;

/// <summary>Scripts that hold little, and allocate more than their limit. A process runs only one such script at a time.</summary>
[Category("Slow")]
[NonParallelizable]
internal sealed class ScriptMemoryTests
{
    [TestCase("for i = 1, 100000 do redis.call('echo', short) end")]
    [TestCase("local s = '' for i = 1, 4400 do s = s .. '0123456789' end")]
    [TestCase("for i = 1, 800 do redis.call('set', 'key', long) redis.call('del', 'key') end")]
    [TestCase("for i = 1, 800 do redis.call('hset', 'key', 'field', long) end")]
    [TestCase("for i = 1, 400 do local t = {long .. i} t.self = t end")]
    [TestCase("short:gsub('.', function(x) return #(long .. x) end)")]
    [TestCase("local t = {} for i = 1, 1000 do t[i] = long local copy = long .. i end")]
    public async Task Script_ThatDropsWhatItAllocates_Succeeds(string source)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();

        var reply = await client.AskAsync("EVAL", $"local short, long = ('x'):rep(400), ('x'):rep(1e5) {source} return 1", "0");

        Assert.That(reply, Is.EqualTo(":1"));
    }
}
