using System.Net;
using System.Net.Sockets;
using DistCache.Tests.Membership;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using static DistCache.Tests.Hosting.NodeRegistration;

namespace DistCache.Tests.Hosting;

/// <summary>Of the providers that are built from the same registrations one has the node; registrations of their own make nodes of their own.</summary>
[CancelAfter(Patience.Milliseconds)]
public sealed class SeveralProvidersTests
{
    /// <summary>Where a port is opened again nothing else may take it in between.</summary>
    private const string OwnAddress = "127.0.0.3:0";

    private const string Warning = "The cache of this service provider is private";

    [Test]
    public async Task Hosts_WithRegistrationsOfTheirOwn_AreNodesOfTheirOwn(CancellationToken token)
    {
        using var first = BuildHost(seed: null);
        await first.StartAsync(token);
        using var second = BuildHost(first.Services.Address());
        await second.StartAsync(token);

        await second.Services.Cache().SetAsync("key", [1], Forever, token);

        Assert.That(await first.Services.Cache().GetAsync("key", token), Is.EqualTo(new byte[] { 1 }));
        Assert.That(second.Services.Address(), Is.Not.EqualTo(first.Services.Address()));
        await second.StopAsync(token);
        await first.StopAsync(token);
    }

    [Test]
    public async Task Provider_BesideARunningHost_HasAPrivateCacheAndWarnsOnce(CancellationToken token)
    {
        var log = new LineLogger();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddNode(seed: null, log);
        await using var beside = builder.Services.BuildServiceProvider();
        using var host = builder.Build();
        await host.StartAsync(token);
        await host.Services.Cache().SetAsync("key", [1], Forever, token);
        Assert.That(log.Lines, Has.None.Contains(Warning), "before its first use");

        Assert.That(await beside.Cache().GetAsync("key", token), Is.Null);
        await beside.Cache().SetAsync("key", [2], Forever, token);

        Assert.That(beside.Cache().Get("key"), Is.EqualTo(new byte[] { 2 }));
        Assert.That(await host.Services.Cache().GetAsync("key", token), Is.EqualTo(new byte[] { 1 }));
        Assert.That(beside.Listens(), Is.False);
        Assert.That((await beside.HealthAsync(token)).Status, Is.EqualTo(HealthStatus.Degraded));
        Assert.That(
            log.Lines.Where(line => line.Contains(Warning, StringComparison.Ordinal)),
            Has.Exactly(1).Items.And.All.Contains("host.Services")
        );
        await host.StopAsync(token);
    }

    /// <summary>As in a Startup that asks the cache for something, with a provider of its own that nobody disposes. The port is the same one for both.</summary>
    [Test]
    [Category("Slow")]
    [Platform("Linux", Reason = "Elsewhere 127.0.0.1 is the only address of the loopback interface.")]
    public async Task Host_ThatStartsAfterAnotherProviderWasUsed_TakesTheNode([Values] bool isPersistent, CancellationToken token)
    {
        var folder = Directory.CreateTempSubdirectory("distcache-").FullName;
        using var other = BuildHost(seed: null);
        await other.StartAsync(token);
        var log = new LineLogger();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        var address = OwnAddress;
        builder.Services.AddNode(other.Services.Address(), log, options =>
            (options.Cluster.Listen, options.Persistence.Folder) = (address, isPersistent ? folder : null)
        );
        await using var early = builder.Services.BuildServiceProvider();
        await early.Cache().SetAsync("key", [1], Forever, token);
        address = early.Address();
        using var host = builder.Build();

        await host.StartAsync(token);

        Assert.That(host.Services.Address(), Is.EqualTo(address));
        Assert.That(
            await host.Services.Cache().GetAsync("key", token),
            Is.EqualTo(new byte[] { 1 }),
            "what was written before was handed over"
        );
        Assert.That(log.Lines.Where(line => line.Contains(Warning, StringComparison.Ordinal)), Has.Exactly(1).Items);
        Assert.That(early.Cache().Get("key"), Is.Null);
        early.Cache().Set("key", [2], Forever);
        Assert.That(early.Cache().Get("key"), Is.EqualTo(new byte[] { 2 }), "it goes on as a local one");
        Assert.That(await host.Services.Cache().GetAsync("key", token), Is.EqualTo(new byte[] { 1 }));
        await host.StopAsync(token);
        await other.StopAsync(token);
        Directory.Delete(folder, recursive: true);
    }

    [Test]
    [Category("Slow")]
    [Platform("Linux", Reason = "Elsewhere 127.0.0.1 is the only address of the loopback interface.")]
    public async Task Host_ThatStartsAfterAnotherProviderHasEnded_HasTheNodeWithoutAWarning([Values] bool waits, CancellationToken token)
    {
        var log = new LineLogger();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        var address = OwnAddress;
        builder.Services.AddNode(seed: null, log, options => options.Cluster.Listen = address);
        var early = builder.Services.BuildServiceProvider();
        await early.Cache().GetAsync("key", token);
        address = early.Address();
        using var host = builder.Build();

        var ended = early.DisposeAsync().AsTask();
        await (waits ? ended : Task.CompletedTask);
        await host.StartAsync(token);

        await ended;
        Assert.That(host.Services.Address(), Is.EqualTo(address));
        Assert.That(log.Lines, Has.None.Contains(Warning));
        await host.StopAsync(token);
    }

    [Test]
    public async Task Provider_DisposedWhileAHostTakesItsNode_EndsInGoodOrder(CancellationToken token)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddNode(seed: null);
        var early = builder.Services.BuildServiceProvider();
        await early.Cache().SetAsync("key", [1], Forever, token);
        using var host = builder.Build();

        var start = Task.Run(() => host.StartAsync(token), token);
        await early.DisposeAsync();

        await start;
        Assert.That(() => early.GetService<IHostedService>(), Throws.InstanceOf<ObjectDisposedException>());
        await host.Services.Cache().SetAsync("key", [1], Forever, token);
        Assert.That(await host.Services.Cache().GetAsync("key", token), Is.EqualTo(new byte[] { 1 }));
        await host.StopAsync(token);
    }

    /// <summary>It goes on with the private cache that remains there.</summary>
    [Test]
    public async Task Read_WhoseNodeAHostTakesWhileItJoins_IsAnswered([Values] bool blocks, CancellationToken token)
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        var joinTimeout = TimeSpan.FromMinutes(5);
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddNode(silent.LocalEndpoint.ToString(), configure: options => options.Cluster.JoinTimeout = joinTimeout);
        await using var early = builder.Services.BuildServiceProvider();
        var cache = early.Cache();
        var read = blocks ? Task.Run(() => cache.Get("key"), token) : cache.GetAsync("key", token);
        joinTimeout = TimeSpan.FromMilliseconds(100);
        using var host = builder.Build();

        await host.StartAsync(token);

        Assert.That(await read, Is.Null);
        await host.StopAsync(token);
    }

    /// <summary>Used before its host starts, while another provider had the node: from then on it is the node.</summary>
    [Test]
    public async Task Host_WhoseCacheWasPrivateBeforeItsStart_TakesTheNode(CancellationToken token)
    {
        using var other = BuildHost(seed: null);
        await other.StartAsync(token);
        await other.Services.Cache().SetAsync("user", Bytes("42"), Forever, token);
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddNode(other.Services.Address());
        await using var early = builder.Services.BuildServiceProvider();
        using var host = builder.Build();
        await early.Cache().GetAsync("user", token);
        Assert.That(await host.Services.Cache().GetAsync("user", token), Is.Null);

        await host.StartAsync(token);

        Assert.That(await host.Services.Cache().GetAsync("user", token), Is.EqualTo(Bytes("42")));
        Assert.That(host.Services.Listens());
        await host.StopAsync(token);
        await other.StopAsync(token);
    }
}
