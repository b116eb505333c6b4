using System.Text;
using DistCache.Entries;
using DistCache.Redis.Values;
using MessagePack;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>Collections that are kept between commands and sent as patches, and their stored form.</summary>
internal sealed class LargeCollectionTests
{
    private static readonly byte[] Mark = [0x00, 0xD1, 0x57, 0xCA, 0xC4, 0xE5];

    /// <summary>M is a member and N a number. The words after a plus are repeated.</summary>
    private static readonly string[] Templates =
    [
        "HSET h + M M",
        "SADD s + M",
        "ZADD z + N M",
        "RPUSH l + M",
        "HDEL h + M",
        "HMGET h + M",
        "SREM s + M",
        "SMISMEMBER s + M",
        "ZREM z + M",
        "ZADD z GT CH + N M",
        "ZINCRBY z N M",
        "ZRANK z M",
        "ZPOPMIN z",
        "ZCOUNT z N N",
        "LPUSH l + M",
        "LPOP l 3",
        "RPOP l",
        "LSET l N M",
        "LREM l 0 M",
        "LINSERT l AFTER M M",
        "LTRIM l 1 -2",
        "RPOPLPUSH l l",
        "EXPIRE h 10000",
    ];

    [Test]
    [Category("Processes")]
    public async Task Commands_OnLargeCollections_AreAnsweredAsByRedis_AndLeaveEqualCopies()
    {
        await using var server = await RedisServer.StartAsync();
        await using var nodes = await RedisNodes.StartAsync(3);
        using PlainClient redis = await PlainClient.ConnectAsync(server.Port),
            first = await nodes.ConnectAsync(0),
            second = await nodes.ConnectAsync(1),
            third = await nodes.ConnectAsync(2);
        PlainClient[] ports = [first, second, third];
        var random = new Random(1);
        for (var i = 0; i < 3_000; i++)
        {
            var command =
                i < 4
                    ? Make(Templates[i], 2_000)
                    : Make(Templates[random.Next(Templates.Length)], random.GetItems([1, 1, 2, 7, 100], 1)[0]);
            Assert.That(await ports[i / 50 % 3].AskAsync(command), Is.EqualTo(await redis.AskAsync(command)), $"command {i}: {command[0]}");
        }

        foreach (
            var command in new string[][]
            {
                ["LRANGE", "l", "0", "-1"],
                ["ZRANGE", "z", "0", "-1", "WITHSCORES"],
                ["HLEN", "h"],
                ["SCARD", "s"],
            }
        )
        {
            Assert.That(await first.AskAsync(command), Is.EqualTo(await redis.AskAsync(command)));
            var copies = Enumerable.Range(0, 3).Select(node => StoredAt(node, command[1])).Where(static copy => copy.Length > 8 << 10);
            Assert.That(copies.CountBy(static copy => copy).Max(static equal => equal.Value), Is.AtLeast(2), command[1]);
        }

        string[] Make(string template, int repetitions) =>
            [
                .. template
                    .Split(" + ")
                    .SelectMany((part, i) => Enumerable.Repeat(part, i == 0 ? 1 : repetitions))
                    .SelectMany(static part => part.Split(' '))
                    .Select(word => Fill(word, random.Next(2_000))),
            ];

        static string Fill(string word, int number) =>
            word switch
            {
                "M" => $"{number}".PadRight(number % 50 == 0 ? 300 : 16, '.'),
                "N" => $"{number / 4}",
                _ => word,
            };

        string StoredAt(int node, string key)
        {
            var value = new byte[1 << 20];
            nodes.NodeOf(node).Engine.Context.Store.Read(Encoding.UTF8.GetBytes(key), value, renew: false, out _, out var length);
            return Encoding.Latin1.GetString(value, 0, length);
        }
    }

    [Test]
    public async Task Pushes_FromPortsAndCSharpAtOnce_AreEachThereOnce()
    {
        await using var nodes = await RedisNodes.StartAsync(3);
        var lists = nodes.Hosts.Select(static host => host.Services.GetRequiredService<IDistCache>().RedisList("list")).ToArray();
        await lists[0].AddLastAsync(new string('x', 100_000));

        await Task.WhenAll(
            Enumerable
                .Range(0, 6)
                .Select(async caller =>
                {
                    using var client = await nodes.ConnectAsync(caller % 3);
                    foreach (var item in Enumerable.Range(50 * caller, 50))
                    {
                        await (
                            caller < 3
                                ? (Task)client.AskAsync("RPUSH", "list", $"{item}")
                                : lists[caller % 3].AddLastAsync($"{item}").AsTask()
                        );
                    }
                })
        );

        Assert.That(
            (await lists[1].GetRangeAsync(1)).Select(static item => item.ToString()),
            Is.EquivalentTo(Enumerable.Range(0, 300).Select(static i => $"{i}"))
        );
    }

    [Test]
    public void NewScore_InALargeSet_IsASmallPatchOfTheStoredBytes()
    {
        var (first, version) = (new SortedSetValue(), new EntryVersion(1, 1));
        first.Set([.. Enumerable.Range(0, 10_000).Select(static i => new Element(BitConverter.GetBytes(i), Score: i))]);
        var set = (SortedSetValue)RedisValue.Read(first.ToBytes(), version);

        set.Set(new Element(BitConverter.GetBytes(7), Score: 9_000));

        var (patch, length) = (set.Packed.PatchSince(version)!, first.ToBytes().Length);
        byte[] buffer = [.. first.ToBytes().Span, .. new byte[patch.InsertedBytes]];
        Assert.That((patch.TryApplyTo(buffer, ref length), patch.InsertedBytes), Is.EqualTo((true, 15)));
        Assert.That(buffer.AsSpan(0, length).SequenceEqual(set.ToBytes().Span));
    }

    [Test]
    public async Task Push_BeyondTheLimit_NamesTheTypeAndLeavesTheList()
    {
        await using var nodes = await RedisNodes.StartAsync(1, register: static (_, services) =>
            services.Configure<DistCacheOptions>(static options => options.Memory.MaximumValueBytes = 50_000)
        );
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("RPUSH", "list", new string('x', 40_000));

        Assert.That(await client.AskAsync("RPUSH", "list", new string('y', 20_000)), Does.StartWith("-ERR list exceeds"));
        Assert.That(await client.AskAsync("RPUSH", "list", "z"), Is.EqualTo(":2"));
    }

    [Test]
    [CancelAfter(300_000)]
    public async Task SortedSet_ThatRelease02StoredUnordered_IsReadAndStaysPlainMessagePack(
        [Values(7, 40_000)] int count,
        CancellationToken token
    )
    {
        await using var nodes = await RedisNodes.StartAsync(2);
        using var client = await nodes.ConnectAsync();
        var cache = nodes.Hosts[1].Services.GetRequiredService<IDistributedCache>();
        await cache.SetAsync("z", Pack(Enumerable.Range(1, count).Reverse()), token);

        Assert.That(await client.AskAsync("ZRANK", "z", "3"), Is.EqualTo(":2"));
        Assert.That(await client.AskAsync("ZADD", "z", "0", "0"), Is.EqualTo(":1"));
        Assert.That((await cache.GetAsync("z", token)).SequenceEqual(Pack(Enumerable.Range(0, count + 1))));

        static byte[] Pack(IEnumerable<int> members) =>
            [
                .. Mark,
                SortedSetValue.TypeMark,
                .. MessagePackSerializer.Serialize(
                    members.SelectMany(static i => new object[] { Encoding.UTF8.GetBytes($"{i}"), (double)i }).ToArray()
                ),
            ];
    }

    [Test]
    [CancelAfter(300_000)]
    public async Task Value_ThatOnlyBeginsLikeACollection_IsAnErrorAndCanBeRemoved(
        [Values("68", "6C01", "6CDDFFFFFFFF", "7391C405", "7A92C400CB00")] string rest,
        CancellationToken token
    )
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await nodes
            .Hosts[0]
            .Services.GetRequiredService<IDistributedCache>()
            .SetAsync("k", [.. Mark, .. Convert.FromHexString(rest)], token);

        Assert.That(await client.AskAsync("HLEN", "k"), Does.StartWith("-ERR the value begins like a collection"));
        Assert.That(await client.AskAsync("DEL", "k"), Is.EqualTo(":1"));
    }
}
