using System.Net;
using NUnit.Framework.Interfaces;

namespace DistCache.ClusterTests;

/// <summary>The sample of "Getting started" does what that page says of it: built from its text, and run as two containers would run it.</summary>
[Category("Processes")]
internal sealed class StarterSampleTests
{
    private const int Visitors = 20;

    private readonly List<SampleInstance> _instances = [];
    private HttpClient _browser = null!;

    [OneTimeSetUp]
    public Task BuildSampleAsync() => StarterSample.BuildSharedAsync();

    [SetUp]
    public void OpenBrowser() => _browser = NewBrowser();

    [TearDown]
    public async Task EndProcessesAsync()
    {
        _browser.Dispose();
        SampleInstance[] instances = [.. _instances];
        _instances.Clear();

        // All are killed before the first wait, so that one that is slow to end leaves none of the others behind.
        await Task.WhenAll(instances.Select(instance => instance.DisposeAsync().AsTask()));
        if (TestContext.CurrentContext.Result.Outcome.Status == TestStatus.Failed)
        {
            foreach (var instance in instances)
            {
                TestContext.Out.WriteLine($"--- {instance.Url}, peers at {instance.Address}, logged:{Environment.NewLine}{instance.Log}");
            }
        }
    }

    [Test]
    public async Task Session_OfRequestsThatAlternateBetweenTwoInstances_HasWhatTheRequestBeforeStored()
    {
        SampleInstance[] instances = [await StartAsync(), await StartAsync()];

        for (var request = 0; request < 500; request++)
        {
            await LogInAsync(instances[request % 2], $"visitor-{request}");
            Assert.That(await GreetAsync(instances[(request + 1) % 2]), Is.EqualTo($"Hello, visitor-{request}!"));
        }
    }

    [Test]
    public async Task SessionAndEntry_WhenTheSecondInstanceStartsLater_AreKnownThereAtOnce()
    {
        var first = await StartAsync();
        await LogInAsync(first, "Ada");
        await SampleInstance.ReadAsync(_browser.PutAsync($"{first.Url}/news/snow", content: null));

        var second = await StartAsync();

        Assert.That(await GreetAsync(second), Is.EqualTo("Hello, Ada!"));
        Assert.That(await SampleInstance.ReadAsync(_browser.GetAsync($"{second.Url}/news")), Is.EqualTo("snow"));
    }

    [Test]
    public async Task Session_WhenItsInstanceIsKilled_IsStillThereAtTheOther()
    {
        var first = await StartAsync();
        var second = await StartAsync();

        // Several, so that the killed instance is the primary of some of their sessions.
        HttpClient[] visitors = [.. Enumerable.Range(0, Visitors).Select(_ => NewBrowser())];
        await Task.WhenAll(visitors.Select((visitor, i) => LogInAsync(first, $"visitor-{i}", visitor)));
        await WaitUntilCopiedAsync(first);

        await first.KillAsync();

        var greetings = await Task.WhenAll(visitors.Select(visitor => GreetAsync(second, visitor)));
        Array.ForEach(visitors, visitor => visitor.Dispose());
        Assert.That(greetings, Is.EqualTo(visitors.Select((_, i) => $"Hello, visitor-{i}!")));
    }

    [Test]
    public async Task ContentRoot_OfAnInstanceThatServes_IsNotWrittenTo()
    {
        var instance = await StartAsync();
        await LogInAsync(instance, "Ada");

        // Permissions alone would not tell: they do not bind the superuser.
        Assert.That(StarterSample.Shared.ListFiles(), Is.EqualTo(StarterSample.Shared.BuiltFiles));
        Assert.That(instance.KeyFolder, Does.Not.Exist);
        Assert.That(instance.Log, Does.Not.Contain("warn: Microsoft"));
    }

    /// <summary>It keeps cookies as a browser does: by host, and a cookie that is marked "secure" does not go over plain HTTP.</summary>
    private static HttpClient NewBrowser() => new(new SocketsHttpHandler { CookieContainer = new CookieContainer() });

    private async Task<SampleInstance> StartAsync()
    {
        var instance = await SampleInstance.StartAsync(StarterSample.Shared, _instances.FirstOrDefault());
        _instances.Add(instance);
        return instance;
    }

    private Task LogInAsync(SampleInstance instance, string name, HttpClient? browser = null) =>
        SampleInstance.ReadAsync((browser ?? _browser).PostAsync($"{instance.Url}/login/{name}", content: null));

    private Task<string> GreetAsync(SampleInstance instance, HttpClient? browser = null) =>
        SampleInstance.ReadAsync((browser ?? _browser).GetAsync(instance.Url));

    private Task WaitUntilCopiedAsync(SampleInstance instance) =>
        Wait.UntilAsync(
            async () =>
            {
                using var response = await _browser.GetAsync($"{instance.Url}/health");
                return await response.Content.ReadAsStringAsync() == "Healthy";
            },
            "the other instance has a copy of everything"
        );
}
