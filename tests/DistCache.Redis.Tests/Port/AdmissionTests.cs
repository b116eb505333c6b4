using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DistCache.Redis.Tests;

/// <summary>Where the port listens, and which clients and scripts it admits.</summary>
internal sealed class AdmissionTests
{
    [Test]
    [CancelAfter(120_000)]
    public async Task Localhost_WithAnyPort_AnswersOnBothLoopbackAddresses([Values("127.0.0.1", "::1")] string host)
    {
        ListenOrSkip(IPAddress.Parse(host)).Dispose();
        var token = TestContext.CurrentContext.CancellationToken;
        await using var nodes = await RedisNodes.StartAsync(1, listen: "localhost:0");
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Parse(host), nodes.PortOf(0), token);
        await client.GetStream().WriteAsync("PING\n"u8.ToArray(), token);
        using var reader = new StreamReader(client.GetStream());
        Assert.That(await reader.ReadLineAsync(token), Is.EqualTo("+PONG"));
    }

    [Test]
    [CancelAfter(120_000)]
    public async Task Localhost_WithARange_SkipsAPortThatIsTakenOnOneAddress([Values("127.0.0.1", "::1")] string host)
    {
        using var other = ListenOrSkip(IPAddress.Parse(host));
        var taken = ((IPEndPoint)other.LocalEndPoint!).Port;
        Assume.That(taken + 99, Is.AtMost(IPEndPoint.MaxPort));
        await using var nodes = await RedisNodes.StartAsync(1, listen: $"localhost:{taken}-{taken + 99}");
        Assert.That(nodes.PortOf(0), Is.GreaterThan(taken));
    }

    [Test]
    [CancelAfter(120_000)]
    public void Address_ThatTheMachineLacks_IsLeftOutUnlessItIsTheOnlyOne()
    {
        var absent = IPAddress.Parse("2001:db8::1");
        using var socket = ListeningSockets.Open([IPAddress.Loopback, absent], 0).Single();
        Assert.Throws<SocketException>(() => ListeningSockets.Open([absent], 0));
    }

    [Test]
    [CancelAfter(120_000)]
    public async Task SurplusClient_ThatHasSentCommands_GetsTheErrorOfRedisAndIsLogged([Values] bool withTls)
    {
        var (token, now) = (TestContext.CurrentContext.CancellationToken, DateTimeOffset.UtcNow);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using var made = new CertificateRequest("CN=localhost", key, HashAlgorithmName.SHA256).CreateSelfSigned(now, now.AddDays(1));
        using var certificate = withTls ? X509CertificateLoader.LoadPkcs12(made.Export(X509ContentType.Pkcs12), null) : null;
        await using var nodes = await RedisNodes.StartAsync(
            1,
            options =>
                (options.MaximumConnections, options.Certificate, options.AuthenticationTimeout) = (
                    1,
                    certificate,
                    TimeSpan.FromMinutes(2)
                ),
            register: static (_, services) => services.AddFakeLogging()
        );
        using var first = await ConnectAndSendAsync("PING\n"u8.ToArray());
        Assert.That(await first.ReadLineAsync(token), Is.EqualTo("+PONG"));
        using var surplus = await ConnectAndSendAsync(new byte[1 << 20]);
        Assert.That(await surplus.ReadToEndAsync(token), Is.EqualTo("-ERR max number of clients reached\r\n"));
        Assert.That(nodes.Hosts[0].Services.GetFakeLogCollector().GetSnapshot().Select(static line => line.Id.Id), Has.Member(904));

        async Task<StreamReader> ConnectAndSendAsync(byte[] bytes)
        {
            var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(IPAddress.Loopback, nodes.PortOf(0), token);
            Stream stream = new NetworkStream(socket, ownsSocket: true);
            if (withTls)
            {
                var encrypted = new SslStream(stream, false, static (_, shown, _, _) => shown is not null);
                await encrypted.AuthenticateAsClientAsync(new SslClientAuthenticationOptions { TargetHost = "localhost" }, token);
                stream = encrypted;
            }

            await stream.WriteAsync(bytes, token);
            return new StreamReader(stream);
        }
    }

    [Test]
    [Category("Slow")]
    [CancelAfter(120_000)]
    public async Task Scripts_SwitchedOff_AreRefusedExceptTheSessionScript()
    {
        const string Session =
            "redis.call('HSET', KEYS[1], 'absexp', ARGV[1], 'sldexp', ARGV[2], 'data', ARGV[4]) "
            + "if ARGV[3] ~= '-1' then redis.call('EXPIRE', KEYS[1], ARGV[3]) end return 1";
        var started = 0;
        await using var nodes = await RedisNodes.StartAsync(2, options =>
            (options.SingleServer, options.AllowScripts) = (true, started++ > 0)
        );
        using PlainClient client = await nodes.ConnectAsync(0),
            allowed = await nodes.ConnectAsync(1);
        var hash = (await allowed.AskAsync("SCRIPT", "LOAD", "return 1")).Trim('"');
        foreach (var command in new[] { "EVAL return 0", "EVAL_RO return 0", "SCRIPT LOAD (", $"EVALSHA {hash} 0" })
        {
            Assert.That(await client.AskAsync(command.Split(' ')), Does.StartWith("-ERR scripts are switched off"), command);
        }

        hash = (await client.AskAsync("SCRIPT", "LOAD", Session)).Trim('"');
        await client.ExpectAsync($"EVALSHA {hash} 1 session -1 -1 -1 data\nGET session", ":1", "\"data\"");
    }

    private static Socket ListenOrSkip(IPAddress address)
    {
        try
        {
            return ListeningSockets.Open([address], 0)[0];
        }
        catch (SocketException) when (address.AddressFamily == AddressFamily.InterNetworkV6)
        {
            throw new IgnoreException("This machine has no IPv6.");
        }
    }
}
