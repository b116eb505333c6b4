using System.Runtime.Versioning;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>Where the tier's files are, who can use them, and when they go.</summary>
internal sealed class TierFileTests : TierTest
{
    [Test]
    [Platform(Exclude = "Win")]
    [UnsupportedOSPlatform("windows")]
    public async Task Files_OfARunningNode_AreOnlyForItsUser()
    {
        await FloodAsync(await StartAsync());

        const UnixFileMode ReadWrite = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        Assert.That(Segments, Is.Not.Empty);
        Assert.That(Directory.GetFiles(Folder).Select(File.GetUnixFileMode), Is.All.EqualTo(ReadWrite));
        Assert.That(File.GetUnixFileMode(Folder), Is.EqualTo(ReadWrite | UnixFileMode.UserExecute));
    }

    [Test]
    public async Task Files_AfterTheStop_AreReadUntilDisposeDeletesThem([Values] bool hasPort)
    {
        var host = Build(hasPort ? Listen : null);
        await host.StartAsync();
        await PushToDiskAsync(host.Services, "flood:0");

        await host.StopAsync();
        Assert.That(await CountHitsAsync(host.Services), Is.EqualTo(FloodCount));

        host.Dispose();
        await Wait.UntilAsync(() => Segments.Length == 0);
    }

    [Test]
    public async Task Start_AfterAKilledRun_DeletesItsFilesAndNoOthers()
    {
        var first = await StartAsync();
        await FloodAsync(first);
        var left = Segments;
        first.GetRequiredService<IHost>().Dispose();
        string[] foreign = [Path.Combine(Folder, "notes.txt"), Path.Combine(Folder, "gold.tier"), $"{left[0]}.bak"];
        Array.ForEach([.. left, .. foreign], static path => File.WriteAllBytes(path, ValueOf(0)));

        await StartAsync();

        await Wait.UntilAsync(() => !left.Any(File.Exists));
        Assert.That(foreign, Is.All.Exist);
    }

    [Test]
    public async Task Placeholders_InTheFolder_AreFilledInOrReported()
    {
        var port = FreePorts.Take();
        var node = await StartAsync(options =>
        {
            (options.Cluster.Listen, options.Cluster.NodeName) = ($"127.0.0.1:{port}", "a/b");
            options.DiskTier.Folder = Path.Combine(Root, "{node}-{port}-{zone}");
        });
        await FloodAsync(node);

        Assert.That(Directory.GetDirectories(Root).Select(Path.GetFileName), Is.EqualTo([$"a%2Fb-{port}-{{zone}}"]));
        Assert.That(Log.Lines, Has.One.StartsWith("{zone} in DiskTier.Folder has no effect"));
    }

    [Test]
    [Category("Slow")]
    public async Task Folder_OfAProviderThatWasUsedBeforeTheHost_GoesToTheHost([Values] bool hasPort)
    {
        IServiceCollection registrations = null!;
        var host = Build(hasPort ? Listen : null, services => registrations = services);

        // With equal options the host would share the node.
        await using var early = registrations
            .Copy()
            .Configure<DistCacheOptions>(static options => options.Memory.MaximumKeyBytes = 1000)
            .BuildServiceProvider();
        await PushToDiskAsync(early, "flood:0");

        await host.StartAsync();
        await FloodAsync(host.Services);

        Assert.That(await CountHitsAsync(host.Services), Is.EqualTo(FloodCount));
        Assert.That((await host.Services.HealthAsync(default)).Status, Is.EqualTo(HealthStatus.Healthy));
        Assert.That(await CountHitsAsync(early), Is.EqualTo(FloodCount));
    }

    [Test]
    [Category("Slow")]
    public async Task Restart_WithTheTierInsideThePersistenceFolder_KeepsAllValues()
    {
        var first = await StartAsync(options => options.Persistence.Folder = Root);
        await PushToDiskAsync(first, "flood:0");
        await first.GetRequiredService<DistCacheCluster>().SaveAsync();
        await first.GetRequiredService<IHost>().StopAsync();
        first.GetRequiredService<IHost>().Dispose();

        Assert.That(await CountHitsAsync(await StartAsync(options => options.Persistence.Folder = Root)), Is.EqualTo(FloodCount));
    }
}
