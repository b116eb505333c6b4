namespace DistCache.ClusterTests;

/// <summary>
/// Takes docs/operating/dashboard.png, after three instances of a shop have run for ten minutes under light load. Set DISTCACHE_PICTURES to
/// the directory for the picture.
/// </summary>
[Platform(ClusterTest.Unix)]
[Category("Manual")]
internal sealed class Screenshot
{
    /// <summary>Each instance loads its third of a catalog, and then makes about 100 calls a second, mostly for popular keys.</summary>
    private const string Shop = """
        using DistCache;
        using Microsoft.Extensions.Caching.Distributed;
        using Microsoft.Extensions.Caching.Hybrid;

        var builder = WebApplication.CreateBuilder(args);
        builder.AddDistCache(options => options.Hybrid.Expiration = TimeSpan.FromHours(1));
        builder.Services.AddDistCacheHybridCache();
        var app = builder.Build();
        app.MapDistCacheDashboard();
        app.MapPost("/visitors/{part}", async (int part, HybridCache objects, IDistributedCache entries, IDistCache counters) =>
        {
            for (var id = part; id < 45_000; id += 3)
            {
                await objects.SetAsync($"product:{id}", Text(2_000));
                await entries.SetStringAsync(id % 4 == 0 ? $"cart:{id / 4}" : $"price:{id}", Text(id % 4 == 0 ? 1_500 : 100));
            }

            _ = Task.Run(async () =>
            {
                using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(100));
                while (await timer.WaitForNextTickAsync(app.Lifetime.ApplicationStopping))
                {
                    for (var i = Random.Shared.Next(1, 7); i > 0; i--)
                    {
                        await objects.GetOrCreateAsync($"product:{Popular(70_000)}", _ => ValueTask.FromResult(Text(2_000)));
                        await objects.GetOrCreateAsync($"category:{Popular(300)}", _ => ValueTask.FromResult(Text(12_000)));
                    }

                    var cart = $"cart:{Random.Shared.Next(13_000)}";
                    await entries.GetAsync(cart);
                    if (Random.Shared.Next(2) == 0)
                    {
                        await entries.SetStringAsync(cart, Text(1_500));
                        await counters.IncrementAsync($"views:{Popular(45_000)}");
                    }
                }
            });
        });
        app.Run();

        static int Popular(int count) => (int)Math.Pow(count, Random.Shared.NextDouble());

        static string Text(int meanLength) => Random.Shared.GetHexString(Random.Shared.Next(meanLength / 2, meanLength * 3 / 2));
        """;

    [Test]
    public async Task Take()
    {
        string[] libraries = ["DistCache", "Microsoft.Extensions.Caching.Hybrid"];
        using var sample = new StarterSample(
            string.Concat(
                libraries.Select(static name => $"""<Reference Include="{name}" HintPath="{AppContext.BaseDirectory}{name}.dll" />""")
            )
        );
        await sample.BuildAsync(Shop);
        await using var first = await StartAsync(1, seed: null);
        await using var second = await StartAsync(2, first);
        await using var third = await StartAsync(3, first);

        await using var context = await (await Chromium.GetAsync()).NewContextAsync(
            new()
            {
                ViewportSize = new() { Width = 1280, Height = 900 },
            }
        );
        context.SetDefaultTimeout(Chromium.TimeoutMilliseconds);
        var page = await context.NewPageAsync();
        await page.GotoAsync($"{first.Url}/distcache");
        await page.GetByText("3 alive").WaitForAsync();
        await page.Locator("#verdict.good").WaitForAsync();
        using var client = new HttpClient { Timeout = TimeSpan.FromMinutes(5) };
        await Task.WhenAll(
            new[] { first, second, third }.Select(
                (shop, part) => SampleInstance.ReadAsync(client.PostAsync($"{shop.Url}/visitors/{part}", null))
            )
        );

        // The initial load would dwarf the steady load in the chart of operations, so the page forgets it.
        await page.EvaluateAsync("points = []; before = new Map()");
        await Wait.UntilAsync(
            () => page.EvaluateAsync<bool>("points.length > 0 && points.at(-1).at - points[0].at >= 10 * minute"),
            "the charts cover ten minutes",
            TimeSpan.FromMinutes(15)
        );

        // The picture ends below the members.
        await page.EvaluateAsync("document.querySelector('main > :last-child').style.display = 'none'");
        await Chromium.TakePictureAsync(page, "dashboard");
        Assert.That(await page.Locator("#verdict").TextContentAsync(), Does.StartWith("Nothing is wrong"));
        Assert.That(await page.Locator("#past-failures").TextContentAsync(), Is.Empty);

        Task<SampleInstance> StartAsync(int number, SampleInstance? seed) =>
            SampleInstance.StartAsync(
                sample,
                seed,
                "--environment=Development",
                ClusterTest.LongCallTimeout,
                "--DistCache:Cluster:Name=shop",
                $"--DistCache:Cluster:NodeName=shop-{number}",
                "--DistCache:Memory:SizeLimit=256MiB"
            );
    }
}
