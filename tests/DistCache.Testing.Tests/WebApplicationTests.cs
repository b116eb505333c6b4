using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Options;

namespace DistCache.Testing.Tests;

/// <summary>Instances of <see cref="Program"/>, whose appsettings.json has ports, seeds, a secret, certificates and a folder.</summary>
[Category("Slow")]
[CancelAfter(120_000)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class WebApplicationTests : IDisposable
{
    private readonly WebApplicationFactory<Program> _factory = new();

    public void Dispose() => _factory.Dispose();

    [Test]
    public async Task Instances_WithSettingsOfProduction_TouchNeitherItsPortsNorItsFolder(CancellationToken token)
    {
        using var production = new TcpListener(IPAddress.Loopback, 0);
        production.Start();
        var (address, isFinderCalled) = (production.LocalEndpoint.ToString(), false);
        string[] folders;
        await using (var cluster = await StartAsync(2, Configure, token))
        {
            Assert.That(cluster[0].Services.GetRequiredService<IConfiguration>()["DistCache:Cluster:Name"], Is.EqualTo("shop"));
            folders = [.. cluster.Nodes.Select(static node => OptionsOf(node).Persistence.Folder!)];
            folders = [.. folders, .. cluster.Nodes.Select(static node => OptionsOf(node).DiskTier.Folder!)];
            await Wait.UntilAsync(() => folders.All(static folder => Directory.Exists(folder) && Directory.EnumerateFiles(folder).Any()));
            await cluster[0].Cache.SetStringAsync("key", "value", token);
            await cluster[0].Cluster.SaveAsync(token);

            Assert.That(folders, Is.Unique.And.All.Matches<string>(static folder => Directory.EnumerateFiles(folder).Any()));
            Assert.That(OptionsOf(cluster[0]).Cluster.SharedSecret, Does.Not.Contain("production"));
            using var client = cluster[1].Application.CreateClient();
            Assert.That(await client.GetStringAsync("/health", token), Is.EqualTo("Healthy"));
        }

        Assert.That((production.Pending(), isFinderCalled), Is.EqualTo((false, false)));
        Assert.That(folders.Append(Path.GetFullPath("production-data")).Where(Directory.Exists), Is.Empty);

        void Configure(IWebHostBuilder host) =>
            host.UseSetting("DistCache:Cluster:Listen", address)
                .UseSetting("DistCache:Cluster:Seeds:0", address)
                .ConfigureServices(services =>
                    services.AddDistCache(options =>
                        options.Cluster.FindSeeds(_ =>
                        {
                            isFinderCalled = true;
                            return new([]);
                        })
                    )
                );
    }

    [Test]
    public async Task Instance_ThatIsAlone_IsHealthy_AndKeepsItsOwnTimeout(CancellationToken token)
    {
        await using var cluster = await StartAsync(1, static host => host.UseSetting("DistCache:Replication:Timeout", "00:00:07"), token);
        using var client = cluster[0].Application.CreateClient();

        Assert.That(await client.GetStringAsync("/health", token), Is.EqualTo("Healthy"));
        Assert.That(OptionsOf(cluster[0]).Replication.Timeout, Is.EqualTo(TimeSpan.FromSeconds(7)));
    }

    /// <summary>Both the factory and the application's Main method stop the host.</summary>
    [Test]
    public async Task Stop_OfAnInstanceWithoutReplicas_HandsAllEntriesOver(CancellationToken token)
    {
        string[] keys = [.. Enumerable.Range(0, 500).Select(static i => $"key{i}")];
        await using var cluster = await StartAsync(2, static host => host.UseSetting("DistCache:Replication:ReplicaCount", "0"), token);
        await Task.WhenAll(keys.Select(key => cluster[0].Cache.SetStringAsync(key, key, token)));

        await cluster.StopNodeAsync(cluster[0], token);

        Assert.That(await Task.WhenAll(keys.Select(key => cluster[1].Cache.GetStringAsync(key, token))), Is.EqualTo(keys));
    }

    [Test]
    public async Task Start_WhoseSecondInstanceFailsOrIsCancelled_LeavesNothingRunning([Values] bool isCancelled, CancellationToken token)
    {
        using var cancellation = CancellationTokenSource.CreateLinkedTokenSource(token);
        List<StartHook> hooks = [];
        var start = StartAsync(
            2,
            host => host.ConfigureServices(services => StartHook.Add(services, hooks, FailSecondAsync)),
            cancellation.Token
        );

        await Assert.ThatAsync(() => start, isCancelled ? Throws.InstanceOf<OperationCanceledException>() : Throws.Exception);
        Assert.That(hooks, Has.Count.EqualTo(2));

        // The thread of the application's Main method disposes the host too.
        await Wait.UntilAsync(() => hooks.TrueForAll(static hook => hook.IsDisposed));

        async Task FailSecondAsync(CancellationToken hostToken)
        {
            if (hooks.Count == 2)
            {
                await (isCancelled ? cancellation.CancelAsync() : throw new FormatException());
                await Task.Delay(Timeout.Infinite, hostToken);
            }
        }
    }

    [TestCase(true, "ConfigureServices(join)")]
    [TestCase(false, "Call AddDistCache")]
    public Task Start_OfAnApplicationThatCannotJoin_SaysWhatToDo(bool hasNode, string remedy) =>
        Assert.ThatAsync(
            () =>
                TestCluster.StartApplicationAsync(
                    1,
                    _ => (hasNode ? new ServiceCollection().AddDistCache().Services : new ServiceCollection()).BuildServiceProvider(),
                    static services => services
                ),
            Throws.InvalidOperationException.With.Message.Contains(remedy)
        );

    private static DistCacheOptions OptionsOf(TestNode<WebApplicationFactory<Program>> node) =>
        node.Services.GetRequiredService<IOptions<DistCacheOptions>>().Value;

    private Task<TestCluster<WebApplicationFactory<Program>>> StartAsync(
        int nodes,
        Action<IWebHostBuilder> configure,
        CancellationToken token
    ) =>
        TestCluster.StartApplicationAsync(
            nodes,
            join =>
                _factory.WithWebHostBuilder(host =>
                {
                    configure(host);
                    host.ConfigureServices(join);
                }),
            static instance => instance.Services,
            token
        );
}
