using System.Globalization;
using System.Net.Sockets;
using System.Text;
using DistCache.Redis.Protocol;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>How a connection receives commands and sends replies, and what bounds its memory.</summary>
internal sealed class BufferTests
{
    [Test]
    public void Reader_GivenOneByteAtATime_NeverReadsAnArgumentAgain()
    {
        var command = Encoding.ASCII.GetBytes("*1000\r\n" + Repeat("$2\r\nab\r\n", 1_000));
        var (reader, erased) = (new RespReader(100), command.ToArray());
        for (var length = 1; length < command.Length; length++)
        {
            erased.AsSpan(1, Math.Max(0, length - 10)).Clear();
            Assert.That(reader.Find(erased.AsSpan(0, length), isAuthenticated: true), Is.Zero);
        }

        Assert.That(reader.Find(erased, isAuthenticated: true), Is.EqualTo(command.Length));
        Assert.That(reader.Copy(command, isAuthenticated: true).Count(static word => word.Span.SequenceEqual("ab"u8)), Is.EqualTo(1_000));
    }

    [TestCase("a ", 11, "unauthenticated multibulk length")]
    [TestCase("a", 16_384, "too big inline request")]
    [TestCase("a \"b\\", 1, "unbalanced quotes in request")]
    [TestCase("'", 1, "unbalanced quotes in request")]
    public async Task Line_WrongOrTooLongBeforeAuth_EndsTheConnection(string text, int times, string problem)
    {
        await using var nodes = await RedisNodes.StartAsync(1, static options => options.Password = "secret");
        using var client = await nodes.ConnectAsync();
        await client.ExpectAsync(Repeat(text, times), $"-ERR Protocol error: {problem}", "end");
    }

    [Test]
    public async Task Values_AroundTheSizesOfTheBuffers_ComeBackUnchanged([Values("", "\0\xD1\x57\xCA\xC4\xE5h")] string start)
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        int[] sizes = [0, 4_050, 16_370, 65_490];
        string[] values = [.. sizes.SelectMany(static size => Enumerable.Range(size, 50)).Select(size => start + new string('v', size))];
        foreach (var value in values)
        {
            client.Send("SET", "k", value);
            client.Send("GET", "k");
        }

        foreach (var value in values)
        {
            Assert.That(await client.ReadAsync() + await client.ReadAsync(), Is.EqualTo($"+OK\"{value}\""));
        }
    }

    [Test]
    public async Task Pipeline_WrittenBeforeAnyRead_Completes()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        var key = new string('k', 200);
        await client.AskAsync("SET", key, new string('v', 1_000));
        client.SendRaw(Repeat($"*2\r\n$3\r\nGET\r\n$200\r\n{key}\r\n", 100_000));
        var right = 0;
        while (right < 100_000 && (await client.ReadAsync()).Length == 1_002)
        {
            right++;
        }

        Assert.That(right, Is.EqualTo(100_000));
    }

    [Test]
    public async Task Pipeline_OfLargeValuesFromAnotherNode_StaysWithinTheBudget()
    {
        await using var nodes = await RedisNodes.StartAsync(2, static options => options.BufferBytes = 16 << 20);
        for (var i = 0; i < 2; i++)
        {
            using var client = await nodes.ConnectAsync(i);
            await client.AskAsync("SET", "k", new string('v', 500_000));
            client.SendRaw(Repeat("GET k\n", 200));
            for (var reply = 0; reply < 200; reply++)
            {
                Assert.That((await client.ReadAsync()).Length, Is.EqualTo(500_002));
            }
        }
    }

    [Test]
    public async Task Budget_Exceeded_ClosesTheLargestConnectionAndGetsItsBytesBack()
    {
        await using var nodes = await RedisNodes.StartAsync(1, static options => options.BufferBytes = 8 << 20);
        using var other = await nodes.ConnectAsync();
        foreach (var start in new[] { "MULTI", "BLPOP l 0", "PING" })
        {
            using var client = await nodes.ConnectAsync();
            client.SendRaw(start + "\n");
            Assert.That(IsClosedWhileSending(client, $"ECHO {new string('v', 60_000)}\n", times: 2_000), Is.True, start);
            await other.UntilInfoAsync("mem_clients_normal:0");
            await other.UntilInfoAsync("connected_clients:1");
        }
    }

    [Test]
    public async Task Command_ThatThrows_IsAnErrorAndTheConnectionGoesOn()
    {
        var clock = new BreakingClock();
        await using var nodes = await RedisNodes.StartAsync(1, register: (_, services) => services.AddSingleton<TimeProvider>(clock));
        using var client = await nodes.ConnectAsync();
        clock.IsBroken = true;
        var reply = await client.AskAsync("TIME");
        clock.IsBroken = false;
        Assert.That(reply, Does.StartWith("-ERR the command failed with NotSupportedException"));
        await client.ExpectAsync("PING", "+PONG");
    }

    [Test]
    [Category("Processes")]
    public async Task Clients_ThatNeverRead_AreClosedWithinACappedHeap([Values(1, 20)] int count)
    {
        await using var node = NodeProcess.StartCapped(256 << 20);
        var port = int.Parse(await node.ReadLineAsync(), CultureInfo.InvariantCulture);
        using var other = await PlainClient.ConnectAsync(port);
        await other.AskAsync("SET", "k", new string('v', 100_000));
        var commands = Repeat("GET k\r\n", 10_000);
        Assert.That(await Task.WhenAll(Enumerable.Range(0, count).Select(_ => FloodAsync())), Is.All.True);
        await other.UntilInfoAsync("connected_clients:1");
        await other.ExpectAsync("STRLEN k", ":100000");
        node.CloseInput();
        Assert.That((await node.WaitForExitAsync()).Log, Does.Not.Contain(nameof(OutOfMemoryException)));

        async Task<bool> FloodAsync()
        {
            using var client = await PlainClient.ConnectAsync(port);
            return await Task.Factory.StartNew(() => IsClosedWhileSending(client, commands, times: 3_000), TaskCreationOptions.LongRunning);
        }
    }

    /// <summary>Beside other tests, so many sockets could exceed the limit of this process.</summary>
    [Test]
    [Category("Processes")]
    [NonParallelizable]
    public async Task Clients_TenThousandBlocked_AreAllServedWithinACappedHeap()
    {
        const int Count = 9_999;
        await using var node = NodeProcess.StartCapped(256 << 20);
        var port = int.Parse(await node.ReadLineAsync(), CultureInfo.InvariantCulture);
        using var producer = await PlainClient.ConnectAsync(port);
        List<PlainClient> clients = [];
        try
        {
            while (clients.Count < Count)
            {
                clients.Add(await PlainClient.ConnectAsync(port));
                await clients[^1].ExpectAsync($"PING\nBLPOP own:{clients.Count} jobs 0", "+PONG");
            }

            await producer.UntilInfoAsync($"blocked_clients:{Count}");
            await producer.AskAsync(["RPUSH", "jobs", .. Enumerable.Range(0, Count).Select(static i => $"{i}")]);
            var replies = await Task.WhenAll(clients.Select(static client => client.ReadAsync()));
            Assert.That(replies.Distinct().Count(static reply => reply.StartsWith("*[", StringComparison.Ordinal)), Is.EqualTo(Count));
        }
        catch (SocketException exception) when (exception.SocketErrorCode == SocketError.TooManyOpenSockets)
        {
            throw Programs.Missing("ulimit -n", "A process may not open 10,000 sockets here.");
        }
        finally
        {
            await node.KillAsync();
            clients.ForEach(static client => client.Dispose());
        }
    }

    private static string Repeat(string text, int times) => string.Concat(Enumerable.Repeat(text, times));

    private static bool IsClosedWhileSending(PlainClient client, string bytes, int times)
    {
        try
        {
            for (var i = 0; i < times; i++)
            {
                client.SendRaw(bytes);
            }

            return false;
        }
        catch (IOException exception)
        {
            return exception.InnerException is not SocketException { SocketErrorCode: SocketError.TimedOut };
        }
    }

    /// <summary>Fails only for commands, because the node's background work reads the clock too.</summary>
    private sealed class BreakingClock : TimeProvider
    {
        public bool IsBroken { get; set; }

        public override DateTimeOffset GetUtcNow() =>
            IsBroken && Environment.StackTrace.Contains(nameof(RedisClient), StringComparison.Ordinal)
                ? throw new NotSupportedException()
                : base.GetUtcNow();
    }
}
