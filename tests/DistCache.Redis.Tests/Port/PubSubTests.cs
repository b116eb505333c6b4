using System.Text;

namespace DistCache.Redis.Tests;

[Parallelizable(ParallelScope.All)]
internal sealed class PubSubTests
{
    [Test]
    public async Task Subscribers_OnAnotherNode_AreCountedListedAndReached()
    {
        await using var nodes = await RedisNodes.StartAsync(3, ports: 2);
        using PlainClient sender = await nodes.ConnectAsync(),
            near = await nodes.ConnectAsync(),
            far = await nodes.ConnectAsync(1);
        await near.AskAsync("PSUBSCRIBE", "n*");
        await far.AskAsync("PSUBSCRIBE", "n*");
        await far.AskAsync("SUBSCRIBE", "news");
        await far.AskAsync("SSUBSCRIBE", "news");
        await sender.ExpectAsync("PUBSUB CHANNELS\nPUBSUB CHANNELS x*\nPUBSUB NUMPAT", "*[\"news\"]", "*[]", ":1");
        await sender.ExpectAsync("PUBSUB NUMSUB news x\nPUBSUB SHARDCHANNELS", "*[\"news\", :1, \"x\", :0]", "*[\"news\"]");
        await sender.ExpectAsync("PUBLISH news a\nSPUBLISH news b", ":3", ":1");
        await far.ExpectAsync(
            "RESET",
            "*[\"message\", \"news\", \"a\"]",
            "*[\"pmessage\", \"n*\", \"news\", \"a\"]",
            "*[\"smessage\", \"news\", \"b\"]",
            "+RESET"
        );
        await sender.ExpectAsync("PUBLISH news a", ":1");
    }

    [Test]
    public async Task Messages_PipelinedOnBinaryChannels_KeepTheirChannelAndOrder()
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        using PlainClient sender = await nodes.ConnectAsync(),
            far = await nodes.ConnectAsync(1);
        await far.AskAsync("SUBSCRIBE", "\xfe");
        await far.AskAsync("SUBSCRIBE", "\xfc");
        await sender.ExpectAsync("PUBLISH \xfd secret", ":0");
        sender.SendRaw(string.Concat(Enumerable.Range(0, 2_000).Select(static i => $"PUBLISH {"\xfe\xfc"[i % 2]} {i}\n")));
        for (var i = 0; i < 2_000; i++)
        {
            Assert.That(await far.ReadAsync(), Is.EqualTo($"*[\"message\", \"{"\xfe\xfc"[i % 2]}\", \"{i}\"]"));
        }
    }

    [Test]
    public async Task Channels_BetweenNodes_HaveTheNamesOfTheSecondRelease()
    {
        await using var nodes = await RedisNodes.StartAsync(2, ports: 1);
        using var client = await nodes.ConnectAsync();
        var (other, heard) = (nodes.NodeOf(1).Caches.Cluster, new TaskCompletionSource<string>());
        using var subscription = other.Subscribe(
            "redis:out",
            data => heard.SetResult(Encoding.UTF8.GetString(data.Span)),
            static () => { }
        );
        await client.AskAsync("PUBLISH", "out", "a");
        Assert.That(await heard.Task.WaitAsync(Wait.DefaultTimeout), Is.EqualTo("a"));
        await client.AskAsync("SUBSCRIBE", "in");
        await other.PublishAsync("redis:in", "b"u8.ToArray());
        Assert.That(await client.ReadAsync(), Is.EqualTo("*[\"message\", \"in\", \"b\"]"));
    }

    [Test]
    public async Task Subscribe_WithOneNameTooLong_SubscribesToNothing()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        Assert.That(await client.AskAsync("SUBSCRIBE", "a", new string('b', 4_091)), Does.Contain("at most 4090"));
        await client.ExpectAsync("PUBLISH a x", ":0");
    }
}
