using DistCache.Tests.Membership;
using DistCache.Tests.Sources;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>A database behind the caches of several nodes.</summary>
[CancelAfter(Patience.Milliseconds)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class SourceClusterTests
{
    private readonly TestDatabase _database = new();
    private readonly List<IHost> _hosts = [];

    [TearDown]
    public async Task TearDown()
    {
        foreach (var host in _hosts)
        {
            using var limit = new CancellationTokenSource(Patience.Time);
            await host.StopAsync(limit.Token);
            host.Dispose();
        }
    }

    [TestCase(SourceWrite.Through)]
    [TestCase(SourceWrite.Around)]
    [TestCase(SourceWrite.Behind)]
    public async Task Set_OfOneKeyOnTwoNodesAtOnce_LeavesCacheAndDatabaseEqual(SourceWrite write, CancellationToken token)
    {
        var caches = new[] { await StartAsync(write, token), await StartAsync(write, token) };
        await Wait.UntilAsync(() =>
            _hosts.TrueForAll(static host => host.Services.View().Members.Count(static member => member.ShareOfSlots > 0) == 2)
        );
        await Task.WhenAll(Enumerable.Range(1, 40).Select(i => caches[i % 2].SetAsync(1, new Product("lamp", i), token).AsTask()));

        var read = await Task.WhenAll(caches.Select(cache => cache.GetAsync(1, token).AsTask()));
        Assert.That(read[1], Is.EqualTo(read[0]).And.Not.Null);
        await Task.WhenAll(caches.Select(cache => cache.FlushAsync(token)));
        Assert.That(_database[1], Is.EqualTo(read[0]));
    }

    [Test]
    public async Task Stop_OfTheLastNode_SavesWhatWaits(CancellationToken token)
    {
        var cache = await StartAsync(SourceWrite.Behind, token);
        var isOpen = false;
        _database.BeforeSave = (_, _) => Volatile.Read(ref isOpen) ? Task.CompletedTask : throw new TimeoutException();
        await cache.SetAsync(1, new Product("lamp", 1), token);
        var health = await _hosts[0].Services.HealthAsync(token);
        Assert.That(health.Description, Does.Contain("1 keys of products"));

        var stopping = _hosts[0].StopAsync(token);
        Volatile.Write(ref isOpen, true);
        await stopping;
        Assert.That(_database[1], Is.EqualTo(new Product("lamp", 1)));
    }

    private async Task<SourcedCache<int, Product>> StartAsync(SourceWrite write, CancellationToken token)
    {
        var host = NodeRegistration.BuildHost(_hosts.Count == 0 ? null : _hosts[0].Services.Address(), new LineLogger(), add: services =>
            _database.AddTo(services, write)
        );
        _hosts.Add(host);
        await host.StartAsync(token);
        return host.Services.GetRequiredService<SourcedCache<int, Product>>();
    }
}
