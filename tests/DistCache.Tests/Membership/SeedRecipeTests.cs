using System.Net;
using System.Net.Http.Json;
using System.Net.Sockets;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Tests.Architecture;
using DistCache.Tests.Hosting;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Membership;

/// <summary>The recipes for etcd and Consul in <c>docs/configuration.md</c>, with real servers.</summary>
[CancelAfter(Patience.Milliseconds)]
internal sealed class SeedRecipeTests
{
    [Test]
    [Category("Processes")]
    public async Task Nodes_ThatKnowOnlyEtcd_FindEachOther(CancellationToken token)
    {
        var ports = FreePorts.Take(4);
        var folder = Path.Combine(Path.GetTempPath(), $"distcache-etcd-{Guid.NewGuid():N}");
        var (clients, peers) = ($"http://127.0.0.1:{ports[0]}", $"http://127.0.0.1:{ports[1]}");
        await using var server = ChildProcess.Start(
            Programs.Require("etcd"),
            [
                "--data-dir",
                folder,
                "--listen-client-urls",
                clients,
                "--advertise-client-urls",
                clients,
                "--listen-peer-urls",
                peers,
                "--initial-advertise-peer-urls",
                peers,
                "--initial-cluster",
                $"default={peers}",
            ]
        );
        try
        {
            using var client = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{ports[0]}") };
            await WaitForAsync(server, client, "/health", token);
            using var first = BuildNode(client, $"127.0.0.1:{ports[2]}");
            using var second = BuildNode(client, $"127.0.0.1:{ports[3]}");
            await first.StartAsync(token);
            await second.StartAsync(token);

            Assert.That(
                second.Services.View().Members.Select(static member => member.Address),
                Is.EquivalentTo(ports[2..].Select(static port => $"127.0.0.1:{port}"))
            );
            await second.StopAsync(token);
            await first.StopAsync(token);
        }
        finally
        {
            await server.KillAsync();
            Directory.Delete(folder, recursive: true);
        }
    }

    [Test]
    [Category("Processes")]
    public async Task Node_ThatIsRegisteredInConsul_IsFoundByHttpAndByDns(CancellationToken token)
    {
        var ports = FreePorts.Take(4);
        await using var server = ChildProcess.Start(
            Programs.Require("consul"),
            [
                "agent",
                "-dev",
                "-node=test",
                "-bind=127.0.0.1",
                "-client=127.0.0.1",
                "-hcl=disable_update_check=true",
                $"-hcl=ports {{ http={ports[0]} dns={ports[1]} server={ports[2]} serf_lan={ports[3]} serf_wan=-1 grpc=-1 }}",
            ]
        );
        using var client = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{ports[0]}") };
        await WaitForAsync(server, client, "/v1/catalog/nodes", token);
        using var first = NodeRegistration.BuildHost(seed: null);
        await first.StartAsync(token);
        var address = PeerAddress.Parse(first.Services.Address());
        var instance = new
        {
            Node = "first",
            Address = address.Host,
            Service = new { Service = "shop-cache", address.Port },
        };
        (await client.PutAsJsonAsync("/v1/catalog/register", instance, token)).EnsureSuccessStatusCode();

        using var second = NodeRegistration.BuildHost(seed: null, configure: options =>
            options.Cluster.FindSeeds(new ConsulSeeds(client).FindAsync)
        );
        await second.StartAsync(token);
        Assert.That(second.Services.View().Members, Has.Length.EqualTo(2));
        await second.StopAsync(token);
        await first.StopAsync(token);

        var byName = PolledSeedSource.OfName(
            PeerAddressRange.Parse($"shop-cache.service.consul:{address.Port}"),
            (name, end) => ResolveAsync(ports[1], name, end),
            new LineLogger()
        );
        Assert.That((await byName.ResolveAsync(token)).Addresses, Is.EqualTo(new[] { address }));
    }

    [Test]
    public void Documentation_OfARecipe_HasTheCodeThatIsTested([Values("EtcdSeeds.cs", "ConsulSeeds.cs")] string file)
    {
        var source = File.ReadAllText(Path.Combine(Repository.Root, "tests", "DistCache.Tests", "Membership", file));
        var code = source[source.IndexOf("internal sealed class", StringComparison.Ordinal)..];
        Assert.That(File.ReadAllText(Path.Combine(Repository.Root, "docs", "configuration.md")), Does.Contain(code));
    }

    private static IHost BuildNode(HttpClient etcd, string address) => NodeRegistration.BuildHost(seed: null, configure: options =>
        {
            options.Cluster.Listen = address;
            options.Cluster.FindSeeds(new EtcdSeeds(etcd, address).FindAsync);
        });

    /// <summary>The system's resolver takes no port, so this asks for the A records itself (RFC 1035, 4.1). Each answer has 16 bytes, and ends with the address.</summary>
    private static async Task<IPAddress[]> ResolveAsync(int port, string name, CancellationToken token)
    {
        byte[] question =
        [
            0,
            1,
            0,
            0,
            0,
            1,
            0,
            0,
            0,
            0,
            0,
            0,
            .. name.Split('.').SelectMany(static label => NodeRegistration.Bytes(label).Prepend((byte)label.Length)),
            0,
            0,
            1,
            0,
            1,
        ];
        using var udp = new UdpClient("127.0.0.1", port);
        await udp.SendAsync(question, token);
        var reply = (await udp.ReceiveAsync(token)).Buffer;
        return [.. reply.Skip(question.Length).Chunk(16).Take(reply[7]).Select(static answer => new IPAddress(answer[^4..]))];
    }

    private static Task WaitForAsync(ChildProcess server, HttpClient client, string path, CancellationToken token) =>
        Wait.UntilAsync(
            async () =>
            {
                Assert.That(server.HasExited, Is.False, () => $"The server has ended.\n{server.Log}");
                try
                {
                    using var answer = await client.GetAsync(path, token);
                    return answer.IsSuccessStatusCode;
                }
                catch (HttpRequestException)
                {
                    return false;
                }
            },
            $"an answer to {path}"
        );
}
