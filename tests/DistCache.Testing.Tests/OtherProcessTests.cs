using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Mvc.Testing;

namespace DistCache.Testing.Tests;

/// <summary><see cref="Program"/> with loopback addresses, which a test shares with the instance that its developer is running.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class OtherProcessTests : IDisposable
{
    private const int Warning = 139;

    private readonly string _name = ClusterNames.OfThisTest;
    private readonly string _secret = DistCacheSecrets.Create();

    /// <summary>Without the project's appsettings.json.</summary>
    private readonly DirectoryInfo _contentRoot = Directory.CreateTempSubdirectory("distcache-content-");

    private readonly WebApplicationFactory<Program> _factory = new();
    private readonly WarningLog _log = new();

    public void Dispose()
    {
        _factory.Dispose();
        _log.Dispose();
        _contentRoot.Delete(recursive: true);
    }

    [TestCase(true, false)]
    [TestCase(false, true)]
    [Category("Processes")]
    public async Task Factory_BesideARunningInstance_JoinsItAndWarnsOnce(bool isStrict, bool usesKestrel)
    {
        var address = $"127.0.0.1:{FreePorts.Take()}";

        // The instance gets a port that a node of this process has had.
        using (var earlier = CreatePlainHost(address, isStrict, listen: address))
        {
            await earlier.StartAsync();
            await earlier.StopAsync();
        }

        var arguments = SettingsOf(address, address, isStrict).Select(static setting => $"--{setting.Key}={setting.Value}");
        await using var instance = ChildProcess.Start(
            Programs.DotNet,
            [typeof(Program).Assembly.Location, "--urls=http://127.0.0.1:0", .. arguments]
        );
        await instance.ReadAfterAsync("Now listening on: ");
        await using var test = CreateTestHost(address, isStrict);
        if (usesKestrel)
        {
            test.UseKestrel(0);
        }

        await WaitForMembersAsync(test.Services, 2);

        // This host changes the test's view again. It also meets the instance, but is no test.
        using var plain = CreatePlainHost(address, isStrict);
        await plain.StartAsync();
        await WaitForMembersAsync(test.Services, 3);
        await WaitForMembersAsync(plain.Services, 3);
        Assert.That(_log.Messages, Has.Count.EqualTo(1));
        Assert.That(_log.Messages.Single(), Does.Contain(address).And.Contain("launchSettings.json"));
        Assert.That(instance.Log, Does.Contain("DistCache[100]").And.Not.Contain($"DistCache[{Warning}]"));
    }

    [Test]
    [Category("Slow")]
    public async Task Factories_BesideOtherHostsOfTheirProcess_DoNotWarn()
    {
        var address = $"127.0.0.1:{FreePorts.Take()}";
        await using var first = CreateTestHost(address, isStrict: true, listen: address);
        await WaitForMembersAsync(first.Services, 1);

        // A host that is disposed without a stop may stay a live member for a while, and a newcomer then hears of it.
        using (var plain = CreatePlainHost(address, isStrict: true))
        {
            await plain.StartAsync();
            await WaitForMembersAsync(first.Services, 2);
        }

        await using var second = CreateTestHost(address, isStrict: true);

        await WaitForMembersAsync(second.Services, 2);
        Assert.That(_log.Messages, Is.Empty);
    }

    /// <summary>A remedy that the warning names.</summary>
    [Test]
    public async Task Factory_WithAnEmptyListenAddress_IgnoresTheSeeds([Values] bool isStrict)
    {
        using var seed = new TcpListener(IPAddress.Loopback, 0);
        seed.Start();
        await using var test = CreateTestHost($"{seed.LocalEndpoint}", isStrict, listen: "");
        using var client = test.CreateClient();

        Assert.That(await client.GetStringAsync("/health"), Is.EqualTo("Healthy"));
        Assert.That(seed.Pending(), Is.False);
    }

    private static Task WaitForMembersAsync(IServiceProvider services, int count)
    {
        var cluster = services.GetRequiredService<DistCacheCluster>();
        return Wait.UntilAsync(() => cluster.View.Members.Length >= count);
    }

    private WebApplicationFactory<Program> CreateTestHost(string seed, bool isStrict, string listen = "127.0.0.1:0") =>
        _factory.WithWebHostBuilder(host =>
        {
            host.ConfigureLogging(logging => logging.ClearProviders().AddProvider(_log));
            foreach (var (key, value) in SettingsOf(listen, seed, isStrict))
            {
                host.UseSetting(key, value);
            }
        });

    /// <summary>A host that the library does not regard as a test's.</summary>
    private IHost CreatePlainHost(string seed, bool isStrict, string listen = "127.0.0.1:0")
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddInMemoryCollection(SettingsOf(listen, seed, isStrict));
        builder.Logging.AddProvider(_log);
        builder.AddDistCache();
        return builder.Build();
    }

    private Dictionary<string, string?> SettingsOf(string listen, string seed, bool isStrict) =>
        new()
        {
            [HostDefaults.ContentRootKey] = _contentRoot.FullName,
            ["DistCache:Strict"] = $"{isStrict}",
            ["DistCache:Secret"] = _secret,
            ["DistCache:Cluster:Name"] = _name,
            ["DistCache:Cluster:Listen"] = listen,
            ["DistCache:Cluster:Seeds"] = seed,
            ["DistCache:Cluster:Profile"] = nameof(ClusterProfile.Fast),
            ["DistCache:Cluster:JoinTimeout"] = "50s",
        };

    private sealed class WarningLog : ILoggerProvider, ILogger
    {
        public ConcurrentQueue<string> Messages { get; } = [];

        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel == LogLevel.Warning;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        )
        {
            if (IsEnabled(logLevel) && eventId.Id == Warning)
            {
                Messages.Enqueue(formatter(state, exception));
            }
        }

        public void Dispose() { }
    }
}
