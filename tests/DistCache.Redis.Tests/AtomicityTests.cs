namespace DistCache.Redis.Tests;

[Parallelizable(ParallelScope.All)]
internal sealed class AtomicityTests
{
    /// <summary>A value that GETSET has returned is gone, so no other GETSET returns it again.</summary>
    [TestCase(1)]
    [TestCase(3)]
    public async Task Set_BesideGetSet_ReplacesEachValueOnce(int count)
    {
        const int Clients = 8;
        const int Rounds = 100;
        await using var nodes = await RedisNodes.StartAsync(count);
        var replaced = await Task.WhenAll(
            Enumerable
                .Range(0, Clients)
                .Select(async number =>
                {
                    using var client = await PlainClient.ConnectAsync(nodes.PortOf(number % count));
                    List<string> values = [];
                    for (var round = 0; round < Rounds; round++)
                    {
                        Assert.That(await client.AskAsync("SET", "k", $"set {number} {round}"), Is.EqualTo("+OK"));
                        values.Add(await client.AskAsync("GETSET", "k", $"getset {number} {round}"));
                    }

                    return values;
                })
        );
        Assert.That(replaced.SelectMany(static values => values), Is.Unique);
    }

    [Test]
    public async Task Transactions_ThatReplaceAWatchedAbsentList_LetOneClientWin()
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        using var first = await nodes.ConnectAsync(0);
        using var second = await nodes.ConnectAsync(1);
        PlainClient[] clients = [first, second];
        for (var i = 0; i < 100; i++)
        {
            foreach (var line in new[] { $"WATCH k{i}", "MULTI", $"DEL k{i}", $"RPUSH k{i} item" })
            {
                await Task.WhenAll(clients.Select(client => client.AskAsync(line.Split(' '))));
            }

            Assert.That(
                await Task.WhenAll(clients.Select(static client => client.AskAsync("EXEC"))),
                Is.EquivalentTo(new[] { "*[:0, :1]", "*-1" })
            );
        }
    }

    [Test]
    public async Task Move_BySeveralWorkers_DeliversEachItemOnce()
    {
        await using var nodes = await RedisNodes.StartAsync(3);
        using var consumer = await nodes.ConnectAsync();
        string[] items = [.. Enumerable.Range(0, 100).Select(static i => $"{i}")];
        await consumer.AskAsync(["LPUSH", "{q}new", .. items]);
        var workers = Task.WhenAll(
            Enumerable
                .Range(0, 3)
                .Select(async index =>
                {
                    using var client = await nodes.ConnectAsync(index);
                    for (
                        var i = 0;
                        i < items.Length && await client.AskAsync("RPOPLPUSH", "{q}new", "{q}due") is not "$-1" and var reply;
                        i++
                    )
                    {
                        Assert.That(reply, Does.StartWith("\""));
                    }
                })
        );
        List<string> delivered = [];
        for (var isOver = false; !isOver; )
        {
            isOver = workers.IsCompleted;
            delivered.AddRange((await consumer.AskAsync("RPOP", "{q}due", "1000")).Split('"').Where(static (_, i) => i % 2 == 1));
        }

        await workers;
        Assert.That(delivered, Is.EqualTo(items));
    }

    /// <summary>Nil makes a client repeat the transaction.</summary>
    [TestCase("INCR b\r\nTIME\r\nSET a 1", "-ERR some of the keys may have been changed", "\"1\"")]
    [TestCase("GET b\r\nTIME\r\nMSET b 1 a 1", "-ERR some of the keys may have been changed", "\"1\"")]
    [TestCase("TIME\r\nSET a 1\r\nINCR b", "*-1", "$-1")]
    public async Task Exec_WatchedKeyChangesMeanwhile_AnswersNilOnlyIfNothingWasWritten(string commands, string reply, string b)
    {
        var clock = new StoppedClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: clock.Register);
        using var client = await nodes.ConnectAsync();
        client.SendRaw($"WATCH a\r\nMULTI\r\n{commands}\r\n");
        for (var i = 0; i < 5; i++)
        {
            Assert.That(await client.ReadAsync(), Does.StartWith("+"));
        }

        clock.AtTimeCommand = () => nodes.NodeOf(0).Caches.Strict.Set("a", "other"u8.ToArray(), new());
        Assert.That(await client.AskAsync("EXEC"), Does.StartWith(reply));
        Assert.That(await client.AskAsync("MGET", "a", "b"), Is.EqualTo($"*[\"other\", {b}]"));
    }

    [TestCase("WATCH a")]
    [TestCase("EXEC")]
    [TestCase("DISCARD")]
    public async Task Watch_OfAChangedKey_OutlastsACommand(string command)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        foreach (var line in new[] { "WATCH a", "SET a 1", command, "MULTI", "SET a 2" })
        {
            await client.AskAsync(line.Split(' '));
        }

        Assert.That(await client.AskAsync("EXEC"), Is.EqualTo("*-1"));
    }
}
