namespace DistCache.Redis.Tests;

/// <summary>Sends the same pipelines to a real Redis and to two nodes.</summary>
[Category("Processes")]
internal sealed class ToolComparisonTests
{
    private const string Data = """
        RPUSH list 3 10 -1 2.5 1e1 7|SADD set 3 10 -1 7|ZADD zset 1 7 2 3 3 10 4 -1|RPUSH words b a "" B "\xff"|SET text x
        MSET w_3 5 w_10 -2 w_-1 40 w_2.5 "" w_1e1 5.0 o_3_x three o_7_x seven o_3-> arrow|RPUSH o_10_x other
        HSET h_3 f 9|HSET h_10 f 8|HSET h_-1 f 70|HSET h_2.5 f 6|HSET h_1e1 f 1|HSET h_7 g 1
        """;

    private RedisServer? _server;
    private RedisNodes _nodes;
    private PlainClient _ours;
    private PlainClient _redis;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _nodes = await RedisNodes.StartAsync(2, static options => options.SingleServer = true);
        _server = await RedisServer.StartAsync();
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await (_server?.DisposeAsync() ?? ValueTask.CompletedTask);
        await _nodes.DisposeAsync();
    }

    [SetUp]
    public async Task ConnectAsync()
    {
        _ours = await _nodes.ConnectAsync();
        _redis = await PlainClient.ConnectAsync(_server!.Port);
        await CompareAsync($"FLUSHALL|{Data}");
    }

    [TearDown]
    public void Disconnect()
    {
        _ours.Dispose();
        _redis.Dispose();
    }

    [Test]
    public async Task Sort_WithEachCombinationOfOptions_AnswersAsRedis([Values("list", "set", "zset", "none")] string key)
    {
        var combinations =
            from weights in "|BY w_*|BY h_*->f|BY nosort".Split('|')
            from order in "|DESC|ALPHA|alpha desc".Split('|')
            from limit in "|LIMIT 1 2|LIMIT -3 2|LIMIT 2 -1|LIMIT 9 1|LIMIT 1 0".Split('|')
            from gets in "|GET # GET o_*_x GET h_*->f GET text GET o_*->".Split('|')
            select $"{key} {weights} {order} {limit} {gets}";
        foreach (var options in combinations)
        {
            await CompareAsync($"SORT {options} STORE out|LRANGE out 0 -1|EXISTS out");
            if (!options.StartsWith("set BY nosort", StringComparison.Ordinal))
            {
                await CompareAsync($"SORT_RO {options}");
            }
        }
    }

    [Test]
    public Task Sort_WithUnusualInput_AnswersAsRedis() =>
        CompareAsync(
            """
            SORT|SORT text|SORT h_3|SORT text x|SORT list BY|SORT list GET|SORT list STORE|SORT list LIMIT 1|SORT list LIMIT x 1
            SORT_RO list STORE out|SORT words|SORT words LIMIT 0 0|SORT words BY *|SORT words ALPHA STORE out|LRANGE out 0 -1
            SORT list DESC ASC|SORT list BY #|SORT list BY x BY w_*|SORT list BY h_*->f BY w_*|SORT list BY o_*_x|SORT list BY none* DESC
            SORT list LIMIT 0 9999999999|SORT list GET **|EXPIRE text 9000|SORT list STORE text|TTL text|SORT list STORE list|LINDEX list 0
            RPUSH odd "" 4 inf -inf +3 .5 -0 0 "2\x00x"|SORT odd|RPUSH a "1 "|SORT a|RPUSH b nan|SORT b
            SET w_3 -9|SORT list BY w_*|SET w_3 99|SORT list BY w_*|MULTI|SORT set STORE out|LRANGE out 0 -1|EXEC
            EVAL "return redis.call('sort', 'set', 'by', 'x', 'desc')" 0|EVAL_RO "return redis.call('sort_ro', 'set', 'get', 'w_*')" 0
            EVAL "redis.call('set', 'w_7', 50) return redis.call('sort', 'set', 'by', 'w_*', 'store', 'set')" 0|LRANGE set 0 -1
            COMMAND GETKEYS SORT a GET store STORE b STORE c|COMMAND GETKEYS SORT_RO a BY b
            """
        );

    [Test]
    public async Task Sort_OfANumberWithALeadingSpace_AnswersAsRedis70()
    {
        const string Sorted = "*[\"3\", \" 4\", \"5\"]";
        const string RefusalOfRedis8 = "-ERR One or more scores can't be converted into double";
        await CompareAsync("RPUSH spaced 5 \" 4\" 3");

        await _ours.ExpectAsync("SORT spaced", Sorted);
        Assert.That(
            await _redis.AskAsync("SORT", "spaced"),
            _server!.Version.Major < 8 ? Is.EqualTo(Sorted) : Is.AnyOf(Sorted, RefusalOfRedis8)
        );
    }

    [Test]
    public Task MemoryAndObject_ApartFromSizes_AnswerAsRedis() =>
        CompareAsync(
            """
            MEMORY|MEMORY x|MEMORY USAGE|MEMORY USAGE none|MEMORY USAGE text x|MEMORY USAGE text SAMPLES|MEMORY USAGE text SAMPLES x
            MEMORY USAGE text SAMPLES -1|MEMORY USAGE none SAMPLES 1 SAMPLES 0|OBJECT|OBJECT x y|OBJECT ENCODING|OBJECT ENCODING a b
            OBJECT ENCODING none|OBJECT REFCOUNT none|OBJECT IDLETIME none|OBJECT FREQ none|OBJECT REFCOUNT text|OBJECT ENCODING zset
            OBJECT ENCODING h_3|APPEND text y|OBJECT ENCODING text|EVAL "return redis.call('object', 'refcount', 'list')" 0
            COMMAND GETKEYS OBJECT ENCODING a|COMMAND GETKEYS MEMORY USAGE a SAMPLES 1|COMMAND GETKEYS OBJECT HELP
            """
        );

    [Test]
    public Task Transactions_WithRefusedCommands_EndAsInRedis() =>
        CompareAsync(
            """
            EXEC x|MULTI|SET k 1|EXEC x|GET k|EXEC|MULTI|DISCARD x|SET k 1|EXEC|MULTI|MULTI x|EXEC|MULTI|MULTI|WATCH k|EXEC
            MULTI|WATCH|EXEC|MULTI|UNWATCH x|EXEC|MULTI|RESET x|EXEC|MULTI|RESET|EXEC|MULTI x|EXEC|DISCARD x|DISCARD
            MULTI|SET k 1|CLIENT x|EXEC|MULTI|SCRIPT LOAD|EXEC|MULTI|SCRIPT x|COMMAND x|CLUSTER x|CONFIG GET|PUBSUB x|OBJECT FREQ|EXEC|GET k
            WATCH k|SET k 1|EXEC x|MULTI|EXEC|WATCH k|SET k 2|EXEC|MULTI|EXEC|SUBSCRIBE a|EXEC|CLIENT ID|CLIENT x|RESET
            """
        );

    [Test]
    public async Task Unblock_OfEachKindOfPop_AnswersAsRedis([Values("", "timeout", "ERROR")] string reason)
    {
        await CompareAsync("CLIENT UNBLOCK|CLIENT UNBLOCK x|CLIENT UNBLOCK x y|CLIENT UNBLOCK 1 ERROR x|CLIENT UNBLOCK -1");
        await using var inDefaultMode = await RedisNodes.StartAsync(1);
        foreach (var pop in "BLPOP l 0|BLMOVE l m LEFT LEFT 0|BZMPOP 0 1 z MIN".Split('|'))
        {
            Assert.That(await UnblockAsync(inDefaultMode.PortOf(0), pop), Is.EqualTo(await UnblockAsync(_server!.Port, pop)));
        }

        async Task<string[]> UnblockAsync(int port, string pop)
        {
            using PlainClient worker = await PlainClient.ConnectAsync(port),
                tool = await PlainClient.ConnectAsync(port);
            var unblock = $"CLIENT UNBLOCK {(await worker.AskAsync("CLIENT", "ID"))[1..]} {reason}".Trim().Split(' ');
            worker.SendRaw($"{pop}\r\nPING\r\n");
            await tool.UntilInfoAsync("blocked_clients:1");
            return [await tool.AskAsync(unblock), await worker.ReadAsync(), await worker.ReadAsync(), await tool.AskAsync(unblock)];
        }
    }

    private async Task CompareAsync(string commands)
    {
        var lines = commands.Split('|', '\n');
        _redis.SendRaw(string.Join("\r\n", [.. lines, ""]));
        _ours.SendRaw(string.Join("\r\n", [.. lines, ""]));
        using var all = Assert.EnterMultipleScope();
        foreach (var line in lines)
        {
            Assert.That(await _ours.ReadAsync(), Is.EqualTo(await _redis.ReadAsync()), line);
        }
    }
}
