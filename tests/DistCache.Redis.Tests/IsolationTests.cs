using System.Globalization;

namespace DistCache.Redis.Tests;

/// <summary>Transactions beside scripts, other transactions and plain commands, on three nodes.</summary>
[Category("Slow")]
internal sealed class IsolationTests
{
    private const int Rounds = 40;

    private RedisNodes _nodes;

    [OneTimeSetUp]
    public async Task StartAsync() => _nodes = await RedisNodes.StartAsync(3, static options => options.SingleServer = true);

    [OneTimeTearDown]
    public async Task StopAsync() => await _nodes.DisposeAsync();

    /// <summary>The keys a and b always have the sum 0, except in the middle of a transaction.</summary>
    [Test]
    public async Task Transaction_BesideReaders_IsNeverSeenInHalf([Values("{tag}", "")] string tag, [Values] bool hasScript)
    {
        var (a, b) = ($"{tag}a{hasScript}", $"{tag}b{hasScript}");
        var last = hasScript ? $"EVAL \"return redis.call('decrby','{b}',2)\" 1 {b}" : $"DECRBY {b} 2";
        string[] commands = [$"INCR {a}", .. Enumerable.Range(0, 10).Select(i => $"INCR {tag}other{i}"), $"INCR {a}", last];
        var writers = OnEachNodeAsync(Rounds, async client => Assert.That(await ExecAsync(client, commands), Does.StartWith("*[:")));

        await OnEachNodeAsync(Rounds, async client =>
        {
            const string Sum = "return (redis.call('get', KEYS[1]) or 0) + (redis.call('get', KEYS[2]) or 0)";
            Assert.That(await client.AskAsync("EVAL", Sum, "2", a, b), Is.EqualTo(":0"));
            Assert.That(NumbersIn(await ExecAsync(client, $"INCRBY {a} 0", $"INCRBY {b} 0")).Sum(), Is.Zero);
        });

        await writers;
        using var reader = await _nodes.ConnectAsync();
        Assert.That(await reader.AskAsync("GET", a), Is.EqualTo($"\"{3 * Rounds * 2}\""));
    }

    [Test]
    public async Task Transaction_BesidePlainWrites_NeitherFailsNorRepeatsAReply([Values("{tag}", "")] string tag)
    {
        List<long> seen = [];

        await Task.WhenAll(
            OnEachNodeAsync(Rounds, async client => Note(await ExecAsync(client, $"SET {tag}first x", $"INCR {tag}count"))),
            OnEachNodeAsync(Rounds, async client => Note(await client.AskAsync("INCR", $"{tag}count")))
        );

        Assert.That(seen, Is.EquivalentTo(Enumerable.Range(1, 6 * Rounds)));

        void Note(string reply)
        {
            lock (seen)
            {
                seen.Add(NumbersIn(reply).Single());
            }
        }
    }

    [Test]
    public async Task Transaction_WithManySlots_BesideOneInTheOppositeOrder_Completes()
    {
        string[] commands = [.. Enumerable.Range(0, 150).Select(static i => $"INCR many{i}")];

        await Task.WhenAll(
            OnEachNodeAsync(1, client => CheckAsync(client, commands)),
            OnEachNodeAsync(1, client => CheckAsync(client, [.. Enumerable.Reverse(commands)]))
        );

        static async Task CheckAsync(PlainClient client, string[] commands) =>
            Assert.That(NumbersIn(await ExecAsync(client, commands)).Distinct().Count(), Is.EqualTo(1));
    }

    /// <summary>The scripts do not declare their keys, so each transaction finds out late that it needs the other one's slots.</summary>
    [Test]
    public async Task Transactions_WhoseScriptsNeedEachOthersSlots_Complete()
    {
        await Task.WhenAll(
            OnEachNodeAsync(10, client => RunAsync(client, "left", "right")),
            OnEachNodeAsync(10, client => RunAsync(client, "right", "left"))
        );

        static async Task RunAsync(PlainClient client, string own, string other)
        {
            var script = $"EVAL \"return redis.call('incr','{other}1') + redis.call('incr','{other}2')\" 0";
            Assert.That(NumbersIn(await ExecAsync(client, $"INCR {own}1", $"INCR {own}2", script)).Count(), Is.EqualTo(3));
        }
    }

    [Test]
    public async Task ClientList_InSingleServerMode_HasTheClientsOfAllNodes()
    {
        using PlainClient worker = await _nodes.ConnectAsync(1),
            client = await _nodes.ConnectAsync();
        await worker.AskAsync("CLIENT", "SETNAME", "worker");
        var id = (await worker.AskAsync("CLIENT", "ID"))[1..];

        Assert.That(await client.AskAsync("CLIENT", "LIST"), Does.Match($"id={id} addr=127.0.0.1:[0-9]+ .* name=worker .* flags=N "));
        Assert.That(
            (await client.AskAsync("CLIENT", "LIST", "ID", id)).Split("addr=127"),
            Has.Length.EqualTo(3),
            "one line, with two addresses"
        );
        Assert.That(await client.AskAsync("CLIENT", "LIST", "TYPE", "pubsub"), Does.Not.Contain("worker"));
        Assert.That(await client.AskAsync("CLIENT", "LIST", "TYPE", "other"), Is.EqualTo("-ERR Unknown client type 'other'"));
    }

    private static IEnumerable<long> NumbersIn(string reply) =>
        reply.StartsWith('-')
            ? throw new AssertionException(reply)
            : reply
                .Split('[', ']', ',', ' ')
                .Where(static item => item.StartsWith(':'))
                .Select(static item => long.Parse(item[1..], CultureInfo.InvariantCulture));

    private static async Task<string> ExecAsync(PlainClient client, params string[] commands)
    {
        await client.ExpectAsync(string.Join('\n', ["MULTI", .. commands]), ["+OK", .. commands.Select(static _ => "+QUEUED")]);
        return await client.AskAsync("EXEC");
    }

    private Task OnEachNodeAsync(int rounds, Func<PlainClient, Task> act) =>
        Task.WhenAll(
            Enumerable
                .Range(0, 3)
                .Select(async index =>
                {
                    using var client = await _nodes.ConnectAsync(index);
                    for (var round = 0; round < rounds; round++)
                    {
                        await act(client);
                    }
                })
        );
}
