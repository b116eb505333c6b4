namespace DistCache.Redis.Tests;

[Parallelizable(ParallelScope.All)]
internal sealed class BlockingTests
{
    [Test]
    public async Task Pops_OfEachKind_AreWokenThroughAnotherNode()
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        using PlainClient worker = await nodes.ConnectAsync(),
            near = await nodes.ConnectAsync(),
            far = await nodes.ConnectAsync(1);
        (string Pop, string Push, string Reply)[] cases =
        [
            ("BLPOP x l l 0", "RPUSH l a", "*[\"l\", \"a\"]"),
            ("BRPOP \xfd \xfe 0", "RPUSH \xfe a", "*[\"\xfe\", \"a\"]"),
            ("BRPOPLPUSH l {l}2 0", "RPUSH l a", "\"a\""),
            ("BLMOVE l {l}3 LEFT LEFT 0", "RPOPLPUSH {l}2 l", "\"a\""),
            ("BLMPOP 0 2 x l LEFT COUNT 5", "RPUSH l a b", "*[\"l\", *[\"a\", \"b\"]]"),
            ("BLPOP l 0", "EVAL redis.call('rpush',KEYS[1],'a') 1 l", "*[\"l\", \"a\"]"),
            ("BZPOPMIN z 0", "ZADD z 1 a", "*[\"z\", \"a\", \"1\"]"),
            ("BZMPOP 0 1 z MAX", "ZADD z 1 a", "*[\"z\", *[*[\"a\", \"1\"]]]"),
        ];
        foreach (var (pop, push, reply) in cases)
        {
            await worker.ExpectAsync($"PING\n{pop}", "+PONG");
            await near.UntilInfoAsync("blocked_clients:1");
            await far.AskAsync(push.Split(' '));
            await worker.ExpectAsync("PING", reply, "+PONG");
        }

        worker.Send("BLPOP", "code", "0");
        await near.UntilInfoAsync("blocked_clients:1");
        await nodes.NodeOf(1).Caches.Items.RedisList("code").AddLastAsync("a");
        Assert.That(await worker.ReadAsync(), Is.EqualTo("*[\"code\", \"a\"]"));
    }

    [Test]
    public async Task Clients_OfOneKey_AreServedInOrder_AndWaitOutAnotherType()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using PlainClient first = await nodes.ConnectAsync(),
            second = await nodes.ConnectAsync(),
            last = await nodes.ConnectAsync();
        first.Send("BLPOP", "l", "0");
        await last.UntilInfoAsync("blocked_clients:1");
        second.Send("BLPOP", "l", "0");
        await last.UntilInfoAsync("blocked_clients:2");
        await last.ExpectAsync("ZADD l 1 m\nBZPOPMIN l 0", ":1", "*[\"l\", \"m\", \"1\"]");
        await last.ExpectAsync("RPUSH l a b c\nBLPOP l 0", ":3", "*[\"l\", \"c\"]");
        Assert.That(await first.ReadAsync(), Is.EqualTo("*[\"l\", \"a\"]"));
        Assert.That(await second.ReadAsync(), Is.EqualTo("*[\"l\", \"b\"]"));
    }

    [Test]
    public async Task Client_ThatDisconnected_PopsNothingAndRunsNothingMore()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using PlainClient worker = await nodes.ConnectAsync(),
            other = await nodes.ConnectAsync();
        worker.SendRaw("BLPOP l 0\nSET after 1\n");
        await other.UntilInfoAsync("blocked_clients:1");
        worker.EndSending();
        await other.UntilInfoAsync("connected_clients:1");
        await other.ExpectAsync("RPUSH l a\nBLPOP l 1\nEXISTS after", ":1", "*[\"l\", \"a\"]", ":0");
    }

    [Test]
    [CancelAfter(120_000)]
    public async Task Items_RacingWithTimeOuts_AreDeliveredOnce(CancellationToken token)
    {
        const int Items = 300;
        await using var nodes = await RedisNodes.StartAsync(2);
        using var producer = await nodes.ConnectAsync();
        var taken = new System.Collections.Concurrent.ConcurrentBag<string>();
        var workers = Task.WhenAll(Enumerable.Range(0, 6).Select(WorkAsync));
        for (var i = 0; i < Items; i++)
        {
            await producer.AskAsync("RPUSH", $"l{i % 2}", $"{i}");
        }

        await workers;
        Assert.That(taken, Has.Count.EqualTo(Items).And.Unique.And.All.StartsWith("*["));

        async Task WorkAsync(int number)
        {
            using var worker = await nodes.ConnectAsync(number % 2);
            while (taken.Count < Items && !token.IsCancellationRequested)
            {
                if (await worker.AskAsync("BLPOP", "l0", "l1", "0.002") is not "*-1" and var item)
                {
                    taken.Add(item);
                }
            }
        }
    }

    [Test]
    public async Task Client_WhileBlocked_GetsMessages_AndAnErrorWhenTheNodeStops()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var worker = await nodes.ConnectAsync();
        await worker.AskAsync("HELLO", "3");
        await worker.AskAsync("SUBSCRIBE", "news");
        worker.Send("BLPOP", "l", "0");
        using (var other = await nodes.ConnectAsync())
        {
            await other.UntilInfoAsync("blocked_clients:1");
            await other.AskAsync("PUBLISH", "news", "a");
        }

        Assert.That(await worker.ReadAsync(), Does.StartWith(">[\"message\""));
        await nodes.StopAsync(0);
        Assert.That(await worker.ReadAsync(), Does.StartWith("-UNBLOCKED"));
        Assert.That(await worker.ReadAsync(), Is.EqualTo("end"));
    }
}
