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
        var writers = OnEachNodeAsync(Rounds, async client => Assert.That(await client.ExecAsync(commands), Does.StartWith("*[:")));

        await OnEachNodeAsync(Rounds, async client =>
        {
            const string Sum = "return (redis.call('get', KEYS[1]) or 0) + (redis.call('get', KEYS[2]) or 0)";
            Assert.That(await client.AskAsync("EVAL", Sum, "2", a, b), Is.EqualTo(":0"));
            Assert.That(NumbersIn(await client.ExecAsync($"INCRBY {a} 0", $"INCRBY {b} 0")).Sum(), Is.Zero);
            Assert.That(NumbersIn(await client.ExecAsync($"GET {a}", $"GET {b}")).Sum(), Is.Zero, "a transaction that only reads");
            Assert.That(NumbersIn(await client.ExecAsync($"GET {a}")).Sum() % 2, Is.Zero, "a transaction with one key");
            Assert.That(await client.AskAsync("EVAL", "return (redis.call('get', KEYS[1]) or 0) % 2", "1", a), Is.EqualTo(":0"));
            Assert.That(await client.AskAsync("EVAL", "return redis.call('incrby', KEYS[1], 0) % 2", "1", a), Is.EqualTo(":0"));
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
            OnEachNodeAsync(Rounds, async client => Note(await client.ExecAsync($"SET {tag}first x", $"INCR {tag}count"))),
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

    /// <summary>The transfer cannot run again once it has stored its first key, so it must keep the other scripts out.</summary>
    [Test]
    public async Task Script_OverTwoSlots_BesideOthersWithOnlyItsSecondKey_IsNeverStoredInPart([Values] bool asTransaction)
    {
        const string Add = "redis.call('set', KEYS[#KEYS], (redis.call('get', KEYS[#KEYS]) or 0) + 1) return 1";
        var (from, to) = ($"from{asTransaction}", $"to{asTransaction}");

        await Task.WhenAll(
            OnEachNodeAsync(Rounds, async client =>
                Assert.That(await client.AskAsync("EVAL", $"redis.call('decr', KEYS[1]) {Add}", "2", from, to), Is.EqualTo(":1"))
            ),
            OnEachNodeAsync(Rounds, async client =>
                Assert.That(
                    await (asTransaction ? client.ExecAsync($"INCR {to}") : client.AskAsync("EVAL", Add, "1", to)),
                    Does.Not.StartWith("-")
                )
            )
        );

        using var reader = await _nodes.ConnectAsync();
        Assert.That(NumbersIn(await reader.AskAsync("MGET", from, to)), Is.EqualTo([-3 * Rounds, 6 * Rounds]));
    }

    /// <summary>The transactions remove the source only for a moment, and never leave an item of their own in it.</summary>
    [TestCase("RPOPLPUSH {s}list {s}list", "\"kept\"")]
    [TestCase("RENAMENX {s}list {s}taken", ":0")]
    [TestCase("RPOPLPUSH {s}list {s}taken", "-WRONGTYPE")]
    [TestCase("RPOPLPUSH {s}list taken", "-WRONGTYPE")]
    public async Task Move_BesideTransactionsThatRefillItsSource_NeverSeesTheirMiddle(string move, string reply)
    {
        using var setup = await _nodes.ConnectAsync();
        await setup.ExecAsync("DEL {s}list", "RPUSH {s}list kept", "MSET {s}taken x taken x");
        string[] refill = ["LSET {s}list 0 half", "INCR far", "DEL {s}list", "INCR far", "INCR far", "RPUSH {s}list kept"];

        await Task.WhenAll(
            OnEachNodeAsync(Rounds / 2, client => client.ExecAsync(refill)),
            OnEachNodeAsync(Rounds / 2, async client => Assert.That(await client.AskAsync(move.Split(' ')), Does.StartWith(reply)))
        );
    }

    [Test]
    public async Task Transaction_ThatReadsAKeyOfBusyPlainWriters_Completes([Values("{tag}", "")] string tag)
    {
        string[] commands = [$"GET {tag}busy", .. Enumerable.Range(0, 100).Select(i => $"INCR {tag}quiet{i % 50}")];
        var transactions = OnEachNodeAsync(2, async client => Assert.That(await client.ExecAsync(commands), Does.StartWith("*[")));

        await OnEachNodeAsync(1, async client =>
        {
            for (var write = 0; write < 1_000_000 && !transactions.IsCompleted; write++)
            {
                await client.AskAsync("INCR", $"{tag}busy");
            }
        });

        await transactions;
    }

    /// <summary>The workers are so busy that most of their pops find an item on arrival.</summary>
    [Test]
    public async Task BlockingPop_OfAnItemThatATransactionHasPushed_FindsItsLaterWrites([Values("{tag}", "")] string tag)
    {
        var (queue, next) = ($"{tag}jobs", 0);
        var producers = OnEachNodeAsync(Rounds, client =>
        {
            var job = Interlocked.Increment(ref next);
            return client.ExecAsync([$"RPUSH {queue} {job}", .. Enumerable.Repeat($"INCR {tag}filler", 5), $"SET {tag}job{job} text"]);
        });

        await OnEachNodeAsync(Rounds, async client =>
        {
            var job = NumbersIn(await client.AskAsync("BLPOP", queue, "0")).Single();
            Assert.That(await client.AskAsync("GET", $"{tag}job{job}"), Is.EqualTo("\"text\""));
        });

        await producers;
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
            Assert.That(NumbersIn(await client.ExecAsync(commands)).Distinct().Count(), Is.EqualTo(1));
    }

    /// <summary>The scripts do not declare their keys, so each transaction finds out late that it needs the other one's slots.</summary>
    [Test]
    public async Task Transactions_WhoseScriptsNeedEachOthersSlots_TakeTurns()
    {
        await Task.WhenAll(
            OnEachNodeAsync(10, client => RunAsync(client, "left", "right")),
            OnEachNodeAsync(10, client => RunAsync(client, "right", "left"))
        );

        static async Task RunAsync(PlainClient client, string own, string other)
        {
            var script = $"EVAL \"return redis.call('incr','{other}1') + redis.call('incr','{other}2')\" 0";
            var numbers = NumbersIn(await client.ExecAsync($"INCR {own}1", script, $"INCR {own}2")).ToArray();
            Assert.That(numbers, Is.EqualTo([numbers[0], 2 * numbers[0], numbers[0]]), "each transaction adds 1 to all four keys");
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
                .Select(static item => item.Trim(':', '"'))
                .Where(static item => long.TryParse(item, CultureInfo.InvariantCulture, out _))
                .Select(static item => long.Parse(item, CultureInfo.InvariantCulture));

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
