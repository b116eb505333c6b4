using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.ClusterTests;

/// <summary>
/// A node in this process opens a copy of a folder that release 0.2 (2fe90b5), 0.3 (f6fb8c2) or 0.4 (75b3ad72) wrote.
/// The writer was the only node of the cluster "shop", with its clock set to the first seconds of 2025:
/// <list type="number">
/// <item>It wrote the keys that begin with "snapshot:", and called <see cref="DistCacheCluster.SaveAsync"/>.</item>
/// <item>It wrote the same keys with "log:".</item>
/// <item>It removed both keys "removed", overwrote both keys "overwritten", and was killed.</item>
/// </list>
/// </summary>
[TestFixture("FolderOfRelease02", "snapshot")]
[TestFixture("FolderOfRelease02", "log")]
[TestFixture("FolderOfRelease03", "snapshot")]
[TestFixture("FolderOfRelease03", "log")]
[TestFixture("FolderOfRelease04", "snapshot")]
[TestFixture("FolderOfRelease04", "log")]
internal sealed class ReleasedFolderTests(string folder, string file)
{
    /// <summary>The sliding expiration, and the expiration of the objects. The keys "expired" had one hour.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(10_000);

    private static readonly DateTimeOffset AbsoluteExpiration = new(2100, 1, 1, 0, 0, 0, TimeSpan.Zero);

    /// <summary>Far more than a test takes, and far less than the age of the files.</summary>
    private static readonly TimeSpan Tolerance = TimeSpan.FromHours(1);

    private DirectoryInfo _folder = null!;
    private IHost _host = null!;

    private IDistributedCache Strings => _host.Services.GetRequiredService<IDistributedCache>();

    private IDistCache Cache => _host.Services.GetRequiredService<IDistCache>();

    [OneTimeSetUp]
    public async Task StartOnACopyAsync()
    {
        _folder = Directory.CreateTempSubdirectory("distcache-");
        foreach (var path in Directory.GetFiles(RepositoryRoot.Combine("tests", "DistCache.ClusterTests", "Upgrades", folder)))
        {
            File.Copy(path, Path.Combine(_folder.FullName, Path.GetFileName(path)));
        }

        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddDistCache(options =>
            (options.Cluster.Name, options.Cluster.Listen, options.Persistence.Folder) = ("shop", "127.0.0.1:0", _folder.FullName)
        );
        builder.Services.AddDistCacheHybridCache();
        _host = builder.Build();
        await _host.StartAsync();
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await _host.StopAsync();
        _host.Dispose();
        _folder.Delete(recursive: true);
    }

    [TestCase("plain", "plain")]
    [TestCase("sliding", "sliding")]
    [TestCase("absolute", "absolute")]
    [TestCase("overwritten", "new")]
    [TestCase("removed", null)]
    [TestCase("expired", null)]
    public async Task Key_HasItsLastValue(string key, string? value) =>
        Assert.That(await Strings.GetStringAsync($"{file}:{key}"), Is.EqualTo(value));

    [Test]
    public async Task AbsoluteExpiration_IsUnchanged() =>
        Assert.That(
            (await Cache.GetAsync($"{file}:absolute"))?.ExpiresIn,
            Is.EqualTo(AbsoluteExpiration - TimeProvider.System.GetUtcNow()).Within(Tolerance)
        );

    [Test]
    public async Task SlidingExpiration_IsRenewedByARefresh()
    {
        await Strings.RefreshAsync($"{file}:sliding");

        Assert.That((await Cache.GetAsync($"{file}:sliding"))?.ExpiresIn, Is.EqualTo(Lifetime).Within(Tolerance));
    }

    [Test]
    public async Task Counter_Continues() => Assert.That(await Cache.IncrementAsync($"{file}:counter"), Is.EqualTo(1_001));

    [Test]
    public async Task ObjectOfHybridCache_IsFoundUntilItsTagIsRemoved()
    {
        var cache = _host.Services.GetRequiredService<HybridCache>();
        var made = new Product("made by the factory", 0);

        Assert.That(await GetAsync(), Is.EqualTo(new Product("kettle", 25)));
        await cache.RemoveByTagAsync("products");
        Assert.That(await GetAsync(), Is.EqualTo(made));

        ValueTask<Product> GetAsync() => cache.GetOrCreateAsync($"{file}:product", _ => ValueTask.FromResult(made));
    }

    private sealed record Product(string Name, int Price);
}
