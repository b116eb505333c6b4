using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;

namespace DistCache.Redis.Tests;

/// <summary>The commands about all keys, and what the port calls itself.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class SingleServerTests
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 1_000).Select(static i => $"key:{i}")];

    [TestCase(1, 1)]
    [TestCase(3, 3)]
    [TestCase(3, 2)]
    public async Task Keys_OfAllNodes_AreListedAndCountedUntilTheFlush(int count, int ports)
    {
        await using var nodes = await RedisNodes.StartAsync(count, static options => options.SingleServer = true, ports: ports);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync(["MSET", .. Keys.SelectMany(static key => new[] { key, "v" })]);
        await client.ExpectAsync("DBSIZE", ":1000");
        await client.ExpectAsync("KEYS k*:777", "*[\"key:777\"]");
        Assert.That((await client.AskAsync("KEYS", "*")).Split('"').Where(static (_, i) => i % 2 == 1), Is.EquivalentTo(Keys));
        Assert.That((await client.ScanAsync("TYPE", "STRING")).Distinct(), Is.EquivalentTo(Keys));
        Assert.That(await client.ScanAsync("TYPE", "list"), Is.Empty);
        Assert.That(Keys, Does.Contain((await client.AskAsync("RANDOMKEY")).Trim('"')));
        if (ports == count)
        {
            await client.UntilInfoAsync("db0:keys=1000,expires=0,avg_ttl=0");
        }

        await client.ExpectAsync("FLUSHALL\nDBSIZE\nKEYS *\nRANDOMKEY", "+OK", ":0", "*[]", "$-1");
        Assert.That(await client.ScanAsync(), Is.Empty);
        await client.ExpectAsync("SET k v\nRANDOMKEY", "+OK", "\"k\"");
    }

    [Test]
    public async Task StackExchangeRedis_SeesOneServer_AndSendsKeysOfAnySlots()
    {
        await using var nodes = await RedisNodes.StartAsync(2, static options => options.SingleServer = true);
        await using var client = await ConnectionMultiplexer.ConnectAsync(
            $"127.0.0.1:{nodes.PortOf(0)},connectTimeout=30000,asyncTimeout=30000"
        );
        Assert.That(client.GetServers().Single().ServerType, Is.EqualTo(ServerType.Standalone));
        Assert.That(await client.GetDatabase().StringSetAsync([new("a", 1), new("b", 2)]), Is.True);
    }

    [Test]
    public async Task Port_OfAClientNode_CountsTheClusterAndListsItself()
    {
        await using var servers = await RedisNodes.StartAsync(2);
        await using var nodes = await RedisNodes.StartAsync(1, seed: servers.Seed, register: static (_, services) =>
            services.Configure<DistCacheOptions>(static options => options.Cluster.Role = ClusterRole.Client)
        );
        await nodes.UntilNamesAsync(0, ports: 2);
        using var client = await nodes.ConnectAsync();
        await client.ExpectAsync("CLUSTER NONSENSE", "-ERR unknown subcommand 'NONSENSE'. Try CLUSTER HELP.");
        await client.ExpectAsync("MSET a 1 b 2 c 3\nDBSIZE", "+OK", ":3");
        Assert.That(await client.AskAsync("CLUSTER", "NODES"), Does.Contain($"@{nodes.PortOf(0)} myself,master"));
    }

    [Test]
    public void Setting_FromConfiguration_IsReadAndChecked()
    {
        Assert.That(Read("R:SingleServer=true").SingleServer, Is.True);
        Assert.That(() => Read("R:SingleServer=yes"), Throws.Exception.With.Message.Contains("true or false"));
        Assert.That(() => Read("R:SingleServer=true", "R:Advertise=cache.invalid:1"), Throws.Exception.With.Message.Contains("no effect"));

        static RedisPortOptions Read(params string[] settings)
        {
            var configuration = new ConfigurationBuilder().AddCommandLine(["R:Listen=127.0.0.1:0", .. settings]).Build();
            return RedisPortSettings.FromConfiguration(configuration.GetSection("R"), null)!.Options;
        }
    }

    [Test]
    [Category("Processes")]
    public async Task Commands_OfThePortItself_AnswerAsRedis([Values(2, 3)] int protocol)
    {
        const string Lines = """
            CLIENT ID x|CLIENT SETNAME|CLIENT SETNAME "a b"|CLIENT SETNAME a|CLIENT GETNAME|CLIENT GETNAME x|CLIENT NO-EVICT x|CLIENT x
            HELLO x|HELLO 4|HELLO 2 x|SELECT x|PING a b|TIME x|CLUSTER NODES|READONLY|ASKING|FLUSHALL x|FLUSHDB SYNC x|FLUSHDB async
            CONFIG GET|CONFIG x|CONFIG GET maxmemory-policy|CONFIG GET MAXMEMORY-p* maxmemory-p*|CONFIG GET x|DBSIZE x|SCAN x|SCAN 0 x
            COMMAND COUNT x|COMMAND x|COMMAND INFO x|COMMAND GETKEYS x y|COMMAND GETKEYS GET a b|COMMAND GETKEYS PING a|COMMAND LIST x
            COMMAND GETKEYS BLPOP a b 0|COMMAND GETKEYS BLMPOP 0 2 a b LEFT|COMMAND LIST FILTERBY PATTERN blpo?
            ECHO "a b"|ECHO ""|ECHO a"b c"|ECHO "\x41\xzz\t\"\\"|ECHO 'a\'\n"'|ECHO a\n
            BLPOP l x|BLPOP l -1|BLPOP l 0.01|BRPOPLPUSH l {l}2 0.01|BLMOVE l {l}2 x LEFT 0|BZPOPMIN z 0.01|BLMPOP 0.01 1 l LEFT
            BLMPOP 0 0 l LEFT|BLMPOP 0 2 l LEFT|BLMPOP 0 1 l x|BLMPOP 0 1 l LEFT COUNT 0|BZMPOP 0 1 z x|BZMPOP x 1 z MIN
            MULTI|BLPOP l 0|BRPOPLPUSH l {l}2 0|BZPOPMAX z 0|BZMPOP 0 1 z MIN|EXEC|RPUSH l a b c d e f g|ZADD z 1 a 2 b 3 c 4 d
            BLPOP z l 0|BLPOP x l 0|BRPOP l 0|BRPOPLPUSH l m 0|BLMOVE l m LEFT RIGHT 0|BLMPOP 0 2 x l RIGHT COUNT 2|BLMOVE l z LEFT LEFT 0
            BZPOPMIN x z 0|BZPOPMAX z 0|BZMPOP 0 2 x z MAX COUNT 5|BZPOPMIN l 0
            PUBSUB x|PUBSUB NUMPAT x|PUBSUB CHANNELS a b|PUBSUB NUMSUB|PUBSUB NUMSUB a|UNSUBSCRIBE|SUBSCRIBE a|SUBSCRIBE a|PUNSUBSCRIBE
            PSUBSCRIBE a*|SSUBSCRIBE a|SET k v|GET k|PING|PING x|UNSUBSCRIBE x|SUNSUBSCRIBE|PUNSUBSCRIBE|RESET|PING|PUBLISH a x|ECHO "a"b
            """;
        await using var server = await RedisServer.StartAsync();
        await using var nodes = await RedisNodes.StartAsync(
            1,
            static options => options.SingleServer = true,
            register: static (_, services) =>
                services.Configure<DistCacheOptions>(static options => options.Memory.Eviction = Eviction.None)
        );
        using PlainClient ours = await nodes.ConnectAsync(),
            redis = await PlainClient.ConnectAsync(server.Port);
        await Task.WhenAll(ours.AskAsync("HELLO", $"{protocol}"), redis.AskAsync("HELLO", $"{protocol}"));
        using var all = Assert.EnterMultipleScope();
        foreach (var line in Lines.Split('|', '\n'))
        {
            redis.SendRaw(line + "\r\n");
            await ours.ExpectAsync(line, await redis.ReadAsync());
        }
    }
}
