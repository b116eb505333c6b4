namespace DistCache.Redis.Tests;

/// <summary>A cache without a peer port keeps no tombstones.</summary>
internal sealed class PortlessCommitTests
{
    [Test]
    public async Task Move_ThereAndBack_LeavesOneKey([Values("RENAME", "RPOPLPUSH")] string move, [Values("{k}b", "other")] string target)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("RPUSH", "{k}a", "x");

        await client.AskAsync(move, "{k}a", target);
        Assert.That(nodes.NodeOf(0).Engine.Context.Store.VersionOf("{k}a"u8), Is.Default);
        await client.AskAsync(move, target, "{k}a");

        Assert.That(await client.AskAsync("LRANGE", "{k}a", "0", "-1"), Is.EqualTo("*[\"x\"]"));
        Assert.That(await client.AskAsync("EXISTS", target), Is.EqualTo(":0"));
    }
}
