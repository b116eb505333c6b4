namespace DistCache.Redis.Tests;

/// <summary>Blocked clients are served after a transaction or a script, through whichever node that runs.</summary>
[Category("Slow")]
[TestFixture(0, false)]
[TestFixture(1, false)]
[TestFixture(0, true)]
[TestFixture(1, true)]
internal sealed class TransactionPopTests(int writingNode, bool isScript)
{
    private RedisNodes _nodes;
    private PlainClient _near;
    private PlainClient _writer;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _nodes = await RedisNodes.StartAsync(2);
        _near = await _nodes.ConnectAsync();
        _writer = await _nodes.ConnectAsync(writingNode);
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        _near.Dispose();
        _writer.Dispose();
        await _nodes.DisposeAsync();
    }

    [SetUp]
    public Task ClearAsync() => _writer.AskAsync("DEL", "high", "low");

    [TestCase("BLPOP high low 0")]
    [TestCase("BRPOP high low 0")]
    [TestCase("BLMPOP 0 2 high low LEFT")]
    [TestCase("BZPOPMIN high low 0")]
    [TestCase("BZPOPMAX high low 0")]
    [TestCase("BZMPOP 0 2 high low MIN")]
    public async Task Pop_WhenBothKeysAreFilled_TakesFromItsFirstKey(string pop)
    {
        using var worker = await BlockAsync(pop);

        await WriteAsync(PushFor(pop, "low", "a"), PushFor(pop, "high", "b"));

        Assert.That(await worker.ReadAsync(), Does.StartWith("*[\"high\""));
    }

    [TestCase("BLPOP low 0")]
    [TestCase("BRPOP low 0")]
    [TestCase("BLMPOP 0 1 low LEFT")]
    [TestCase("BRPOPLPUSH low high 0")]
    [TestCase("BLMOVE low high LEFT LEFT 0")]
    [TestCase("BZPOPMIN low 0")]
    [TestCase("BZPOPMAX low 0")]
    [TestCase("BZMPOP 0 1 low MIN")]
    public async Task Pop_WhenItemsArePushedAndRemoved_WaitsOn(string pop)
    {
        using var worker = await BlockAsync(pop);

        await WriteAsync(PushFor(pop, "low", "removed"), "DEL low");
        await WriteAsync(PushFor(pop, "low", "removed"), "DEL low");
        await _writer.AskAsync(PushFor(pop, "low", "kept").Split(' '));

        Assert.That(await worker.ReadAsync(), Does.Contain("\"kept\""));
    }

    [Test]
    public async Task Clients_WithOverlappingKeys_AreServedInOrder()
    {
        using var first = await BlockAsync("BLPOP high 0");
        using var second = await BlockAsync("BLMPOP 0 2 high low LEFT COUNT 9", blocked: 2);
        using var third = await BlockAsync("BLPOP high low 0", blocked: 3);

        await WriteAsync("RPUSH low d", "RPUSH high a b c");

        Assert.That(await first.ReadAsync(), Is.EqualTo("*[\"high\", \"a\"]"));
        Assert.That(await second.ReadAsync(), Is.EqualTo("*[\"high\", *[\"b\", \"c\"]]"));
        Assert.That(await third.ReadAsync(), Is.EqualTo("*[\"low\", \"d\"]"));
    }

    private static string PushFor(string pop, string key, string item) => pop[1] == 'Z' ? $"ZADD {key} 1 {item}" : $"RPUSH {key} {item}";

    private async Task<PlainClient> BlockAsync(string pop, int blocked = 1)
    {
        var worker = await _nodes.ConnectAsync();
        worker.Send(pop.Split(' '));
        await _near.UntilInfoAsync($"blocked_clients:{blocked}");
        return worker;
    }

    /// <summary>Other writes between the two commands give a blocked client the time to pop too early.</summary>
    private async Task WriteAsync(string first, string last)
    {
        string[] commands = [first, .. Enumerable.Range(0, 40).Select(static i => $"INCR other{i}"), last];
        if (isScript)
        {
            var calls = commands.Select(static command => $"redis.call('{string.Join("','", command.Split(' '))}')");
            Assert.That(await _writer.AskAsync("EVAL", string.Join(' ', calls), "0"), Is.EqualTo("$-1"));
            return;
        }

        Assert.That(await _writer.ExecAsync(commands), Does.StartWith("*[:1"));
    }
}
