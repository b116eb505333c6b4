namespace DistCache.Redis.Tests;

/// <summary>The same scripts on a real Redis and on the port.</summary>
[Category("Processes")]
internal sealed class ScriptComparisonTests
{
    private static readonly string AllBytes = string.Concat(Enumerable.Range(0, 256).Select(static code => (char)code));

    private static readonly string[][] Commands =
    [
        ["SCRIPT", "LOAD", "return 1"],
        ["EVALSHA", "E0E1F9FABFC9D4800C877A703B823AC0578FF8DB", "0"],
        ["EVALSHA_RO", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"],
        ["SCRIPT", "EXISTS", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "other"],
        ["SCRIPT", "FLUSH", "NOW"],
        ["SCRIPT", "FLUSH", "ASYNC"],
        ["EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"],
        ["SCRIPT", "KILL"],
        ["SCRIPT", "LOAD"],
        ["EVAL", "", "0"],
        ["EVAL", "return 1", "-1"],
        ["EVAL", "return 1", "2", "a"],
        ["EVAL", "return 1", "x"],
        ["EVAL", "local a = 1\r\n\r\nerror('third')", "0"],
        ["EVAL", "#!lua flags=no-writes\nreturn redis.call('set', 'a', 1)", "0"],
        ["EVAL", "local t = {'a\\\r\nb', [[\nc\r\n]]} -- it's\nt[3] = 0xA\nt.x = 1 return t", "0"],
        ["EVAL", "local function f()\nerror('caller', 2)\nend\nf()", "0"],
        ["EVAL", "#!lua flags=other\nreturn 1", "0"],
        ["EVAL_RO", "return redis.call('del', KEYS[1])", "1", "a"],
    ];

    [Test]
    public async Task Scripts_OfManyKinds_ReplyAndWriteAsInRedis(
        [Values("2", "3")] string protocol,
        [Values("same-as-redis.txt", "language-as-in-redis.txt")] string file
    )
    {
        await using var server = await RedisServer.StartAsync();
        await using var nodes = await RedisNodes.StartAsync(1);
        using var theirs = await PlainClient.ConnectAsync(server.Port);
        using var ours = await nodes.ConnectAsync();
        await Task.WhenAll(theirs.AskAsync("HELLO", protocol), ours.AskAsync("HELLO", protocol));
        var lines = await File.ReadAllLinesAsync(Path.Combine(AppContext.BaseDirectory, "Scripts", file));

        using var all = Assert.EnterMultipleScope();
        foreach (var line in lines.Where(static line => line is not ([] or ['-', '-', ..])))
        {
            Assert.That(await RunAsync(ours, line), Is.EqualTo(server.ReplyAsIn70(line, await RunAsync(theirs, line))), line);
        }

        foreach (var command in Commands)
        {
            Assert.That(await ours.AskAsync(command), Is.EqualTo(await theirs.AskAsync(command)), string.Join(' ', command));
        }
    }

    [Test]
    public async Task Scripts_Random_ReplyAsInRedis()
    {
        await using var server = await RedisServer.StartAsync();
        await using var nodes = await RedisNodes.StartAsync(1);
        using var theirs = await PlainClient.ConnectAsync(server.Port);
        using var ours = await nodes.ConnectAsync();
        List<string> differences = [];

        for (var seed = 0; seed < 1_000; seed++)
        {
            string[] command = ["EVAL", RandomScript.Create(new Random(seed)), "0", $"{seed % 3}"];
            var (expected, actual) = (await theirs.AskAsync(command), await ours.AskAsync(command));
            if (actual != expected)
            {
                differences.Add($"Seed {seed}: {command[1].Split('\n')[^2]}\nRedis: {expected}\nours: {actual}");
            }
        }

        Assert.That(differences, Has.Count.Zero, string.Join('\n', differences.OrderBy(static text => text.Length).Take(10)));
    }

    private static async Task<string> RunAsync(PlainClient client, string line)
    {
        var reply = await client.AskAsync("EVAL", line.TrimStart('~'), "2", "a", "b", "10", "", AllBytes);
        return string.Join(
            " | ",
            line[0] == '~' ? reply.Split(' ')[0] : reply,
            await client.AskAsync("MGET", "a", "b"),
            await client.AskAsync("LRANGE", "a", "0", "-1"),
            await client.AskAsync("PERSIST", "a"),
            await client.AskAsync("DEL", "a", "b", "c")
        );
    }
}
