namespace DistCache.ClusterTests;

/// <summary>New web projects that use the library in both ways in which others can: as a package and as a project in a clone.</summary>
[Category("Processes")]
[Parallelizable]
internal sealed class PackageTests
{
    /// <summary>Uses all integrations, and prints whether each one works.</summary>
    private const string IntegrationsProgram = """
        using System.Net.WebSockets;
        using System.Text;
        using DistCache;
        using Medallion.Threading;
        using Microsoft.AspNetCore.SignalR;
        using ZiggyCreatures.Caching.Fusion;

        await using var host = await StartAsync(seed: null);
        var provider = host.Services;

        var locks = provider.GetRequiredService<IDistributedLockProvider>();
        await using var handle = await locks.AcquireLockAsync("job");
        Console.WriteLine($"token: {handle.GetFencingToken() > 0}, held: {await locks.TryAcquireLockAsync("job") is null}");

        var cache = provider.GetRequiredService<IFusionCache>();
        var isLocked = await cache.GetOrSetAsync("key", async token => await locks.TryAcquireLockAsync("key:lock", default, token) is null);
        Console.WriteLine($"backplane: {cache.HasBackplane}, locked: {isLocked}");

        var cluster = provider.GetRequiredService<DistCacheCluster>();
        await using var second = await StartAsync(seed: $"{cluster.View.Members.Single().Address}");
        using var patience = new CancellationTokenSource(TimeSpan.FromSeconds(50));
        while (cluster.View.Members.Length < 2)
        {
            await Task.Delay(10, patience.Token);
        }

        // A client of the second instance. The hub has added it to its connections when it has answered the invocation.
        using var client = new ClientWebSocket();
        await client.ConnectAsync(new Uri($"{second.Urls.Single().Replace("http", "ws")}/news"), patience.Token);
        var greeting = "{'protocol':'json','version':1}\u001e{'type':1,'invocationId':'1','target':'Hello','arguments':[]}\u001e";
        await client.SendAsync(Encoding.UTF8.GetBytes(greeting.Replace('\'', '"')), WebSocketMessageType.Text, true, patience.Token);
        await ReceiveAsync("invocationId");
        await provider.GetRequiredService<IHubContext<NewsHub>>().Clients.All.SendAsync("News", "from the first instance");
        Console.WriteLine($"pushed: {(await ReceiveAsync("News")).Contains("from the first instance")}");

        async Task<string> ReceiveAsync(string awaited)
        {
            var (buffer, text) = (new byte[1024], "");
            while (!text.Contains(awaited) || !text.EndsWith('\u001e'))
            {
                text += Encoding.UTF8.GetString(buffer, 0, (await client.ReceiveAsync(buffer, patience.Token)).Count);
            }

            return text;
        }

        async Task<WebApplication> StartAsync(string? seed)
        {
            var builder = WebApplication.CreateBuilder(seed is null ? args : [.. args, $"--DistCache:Cluster:Seeds:0={seed}"]);
            builder.Logging.ClearProviders();
            builder.Services.AddDistCache(builder.Configuration.GetSection("DistCache")).AddDistCacheDistributedLock();
            builder.Services.AddFusionCache().WithDistCacheBackplane().WithDistCacheDistributedLocker();
            builder.Services.AddSignalR().AddDistCache();
            var app = builder.Build();
            app.MapHub<NewsHub>("/news");
            await app.StartAsync();
            return app;
        }

        internal sealed class NewsHub : Hub
        {
            public void Hello() { }
        }
        """;

    /// <summary>Prints the result of a script in NLua, and of one on the Redis port.</summary>
    private const string NLuaProgram = """
        using System.Net.Sockets;
        using NLua;

        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddDistCache(_ => { });
        builder.Services.AddDistCacheRedisPort($"127.0.0.1:{args[0]}");
        using var host = builder.Build();
        await host.StartAsync();

        using var lua = new Lua();
        using var client = new TcpClient("127.0.0.1", int.Parse(args[0]));
        client.GetStream().Write("EVAL return(8) 0\r\n"u8);
        Console.WriteLine($"{lua.DoString("return 7")[0]} {new StreamReader(client.GetStream()).ReadLine()}");
        await host.StopAsync();
        """;

    private readonly ClonedLibrary _library = new();
    private readonly List<SampleInstance> _instances = [];

    [OneTimeSetUp]
    public Task CloneAsync() => _library.CreateAsync();

    [OneTimeTearDown]
    public void DeleteFolders() => _library.Dispose();

    [TearDown]
    public async Task EndProcessesAsync()
    {
        SampleInstance[] instances = [.. _instances];
        _instances.Clear();
        await Task.WhenAll(instances.Select(static instance => instance.DisposeAsync().AsTask()));
        if (TestContext.CurrentContext.Result.Outcome.Status == NUnit.Framework.Interfaces.TestStatus.Failed)
        {
            Array.ForEach(instances, static instance =>
                TestContext.Out.WriteLine($"--- {instance.Url} logged:{Environment.NewLine}{instance.Log}")
            );
        }
    }

    /// <summary>Each one takes part in the choice of versions of the application, so a new one is a decision (docs/decisions/0004).</summary>
    [Test]
    public void Package_DependsOnTheseOnly() =>
        Assert.That(
            _library.ReadDependencies(),
            Is.EquivalentTo(
                new[]
                {
                    "Grpc.AspNetCore.Server 2.70.0",
                    "Grpc.Net.Client 2.70.0",
                    "MessagePack 2.5.307",
                    "Microsoft.Extensions.Caching.Hybrid 9.10.0",
                    "Microsoft.AspNetCore.App",
                }
            )
        );

    [Test]
    public async Task Package_OffersItsSchemaToEditors() =>
        Assert.That(await File.ReadAllTextAsync((await _library.ReadSchemasAsync()).Single()), Does.Contain("SharedSecret"));

    /// <summary>It uses internal types of the core, which may differ in any other version.</summary>
    [Test]
    public async Task RedisPackage_DependsOnExactlyItsOwnVersionOfTheCore()
    {
        await _library.PackAsync("DistCache.Redis");
        Assert.That(_library.ReadDependencies("DistCache.Redis"), Does.Contain($"DistCache [{_library.Version}]"));
    }

    [Test]
    public async Task RedisPackage_BesideNLua_CompilesAndRunsScriptsInBoth()
    {
        await _library.PackAsync("DistCache.Redis");
        using var sample = _library.ReferToPackages(("DistCache.Redis", _library.Version), ("NLua", "1.7.9"));
        await sample.BuildAsync(NLuaProgram);
        var result = await ChildProcess.RunAsync(Programs.DotNet, [sample.Assembly, $"{FreePorts.Take()}"]);
        Assert.That(result.EnsureSuccess().Output, Is.EqualTo("7 :8\n"));
    }

    /// <summary>They use only the public API, so any later version of the core will do (docs/decisions/0022).</summary>
    [TestCase("DistCache.DistributedLock", "DistributedLock.Core 1.0.9")]
    [TestCase("DistCache.FusionCache", "ZiggyCreatures.FusionCache 2.9.0")]
    public async Task IntegrationPackage_DependsOnTheCoreAndOneLibrary(string package, string library)
    {
        await _library.PackAsync(package);
        Assert.That(
            _library.ReadDependencies(package),
            Is.EquivalentTo([$"DistCache {_library.Version}", library, "Microsoft.AspNetCore.App"])
        );
    }

    [Test]
    public async Task SignalRPackage_DependsOnlyOnTheCore()
    {
        await _library.PackAsync("DistCache.SignalR");
        Assert.That(
            _library.ReadDependencies("DistCache.SignalR"),
            Is.EquivalentTo([$"DistCache {_library.Version}", "Microsoft.AspNetCore.App"])
        );
    }

    [Test]
    public async Task Program_ThatUsesOnlyTheIntegrationPackages_Runs()
    {
        await _library.PackAsync("DistCache.DistributedLock");
        await _library.PackAsync("DistCache.FusionCache");
        await _library.PackAsync("DistCache.SignalR");
        using var sample = _library.ReferToPackages("DistCache.DistributedLock", "DistCache.FusionCache", "DistCache.SignalR");
        await sample.BuildAsync(IntegrationsProgram);
        string[] words = [sample.Assembly, "--urls=http://127.0.0.1:0", "--DistCache:Cluster:Listen=127.0.0.1:0", ClusterTest.PatientCalls];
        Assert.That(
            (await ChildProcess.RunAsync(Programs.DotNet, words)).EnsureSuccess().Output,
            Is.EqualTo("token: True, held: True\nbackplane: True, locked: True\npushed: True\n")
        );
    }

    [TestCase("src/DistCache/DistCache.csproj", ExpectedResult = false)]
    [TestCase("tests/DistCache.Tests/DistCache.Tests.csproj", ExpectedResult = true)]
    public async Task<bool> Project_InACloneBelowAFolderSrc_NeedsNoDocumentationOutsideTheLibrary(string project) =>
        (await _library.ReadPropertyAsync(project, "NoWarn")).Contains("CS1591", StringComparison.Ordinal);

    [Test]
    public async Task WebProject_ThatUsesTheLibrary_SharesACacheBetweenThreeProcesses([Values] bool asPackage)
    {
        using var sample = asPackage ? _library.ReferToPackages("DistCache") : _library.ReferToProject();
        await sample.BuildAsync();
        for (var i = 0; i < 3; i++)
        {
            _instances.Add(await SampleInstance.StartAsync(sample, _instances.FirstOrDefault(), ClusterTest.PatientCalls));
        }

        using var browser = new HttpClient();
        foreach (var writer in _instances)
        {
            var news = $"from-{_instances.IndexOf(writer)}";
            await SampleInstance.ReadAsync(browser.PutAsync($"{writer.Url}/news/{news}", content: null));
            await Task.WhenAll(_instances.Select(reader => WaitForAsync(browser, reader, news)));
        }
    }

    /// <summary>The instances have just joined. Only a stable cluster promises that a read sees the last write at once.</summary>
    private static Task WaitForAsync(HttpClient browser, SampleInstance reader, string news) =>
        Wait.UntilAsync(async () => await browser.GetStringAsync($"{reader.Url}/news") == news, $"{reader.Url} has \"{news}\"");
}
