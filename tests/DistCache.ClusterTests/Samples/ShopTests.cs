using System.Collections.Concurrent;
using System.Net;
using System.Net.Http.Json;
using Microsoft.Playwright;
using Npgsql;

namespace DistCache.ClusterTests;

/// <summary>The sample shop in a real browser: a Chromium that is on the PATH, or the one that the environment variable CHROMIUM names.</summary>
[Platform(ClusterTest.Unix)]
[Category("Processes")]
internal sealed class ShopTests
{
    private const string Prices = ".till .price";

    [Test]
    public async Task Price_ThatOneVisitorChanges_IsSeenAtAllInstances()
    {
        await using var chromium = await Chromium.StartAsync();
        await using var shop = new Shop();
        var url = await shop.WaitForUrlAsync();

        await ChangePriceAsync(chromium.Browser, url, ColorScheme.Light, width: 1280, "€2.40", "€2.50");
        await ChangePriceAsync(chromium.Browser, url, ColorScheme.Dark, width: 390, "€2.50", "€2.60");
    }

    [Test]
    public async Task Price_WrittenBehindToPostgres_IsThereWhenTheShopHasClosed()
    {
        await using var server = await PostgresServer.StartAsync();
        await using (var shop = new Shop($"--ConnectionStrings:Shop={server.Connection}", "--WriteBehind=true"))
        {
            using var client = new HttpClient { BaseAddress = new Uri(await shop.WaitForUrlAsync()) };

            // The instances take turns, and each begins with the price that the one before has written.
            for (var cents = 241; cents <= 250; cents++)
            {
                using var response = await client.PostAsJsonAsync("/api/prices/tomato", new { By = 1 });
                Assert.That(await response.Content.ReadAsStringAsync(), Is.EqualTo($"{cents}"), () => shop.Log);
            }
        }

        await using var database = NpgsqlDataSource.Create(server.Connection);
        await using var command = database.CreateCommand("SELECT cents FROM distcache_shop WHERE id = 'tomato'");
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(250));
    }

    [Test]
    public async Task Instance_ThatAVisitorKillsAndRestarts_LeavesAndRejoinsOnTheDashboard()
    {
        await using var chromium = await Chromium.StartAsync();
        await using var shop = new Shop();
        var url = await shop.WaitForUrlAsync();
        await using var context = await chromium.Browser.NewContextAsync();
        context.SetDefaultTimeout(Chromium.PatienceMilliseconds);
        var page = await context.NewPageAsync();
        await page.GotoAsync(url);
        var dashboard = await context.RunAndWaitForPageAsync(() =>
            page.GetByRole(AriaRole.Link, new() { Name = "Cache dashboard" }).ClickAsync()
        );
        await dashboard.GetByText("3 alive").WaitForAsync();
        await dashboard.Locator("#hot").GetByText("tomato").WaitForAsync();

        // The instance that serves the dashboard: the page must find another one.
        var number = (await dashboard.Locator("#seen").TextContentAsync())!["seen by instance-".Length];
        var till = page.Locator($".till[data-instance='{number}']");
        await page.GetByLabel($"Kill instance {number}").ClickAsync();
        await till.GetByText("does not answer").WaitForAsync();
        await dashboard.GetByText("2 alive, 1 dead").WaitForAsync();
        await Chromium.TakePictureAsync(page, "shop-killed");

        await page.GetByLabel($"Restart instance {number}").ClickAsync();
        await dashboard.GetByText("3 alive", new() { Exact = true }).WaitForAsync();

        // Also before the others have noticed its death.
        await page.GetByLabel($"Kill instance {number}").ClickAsync();
        await page.GetByLabel($"Restart instance {number}").ClickAsync();
        await page.GetByLabel($"Kill instance {number}").ClickAsync(new() { Trial = true });
        await page.GetByLabel("Raise the price by 10 cents").ClickAsync();
        await WaitForPricesAsync(page, "€2.50");
    }

    [Test]
    public async Task Kill_ThatDoesNotComeFromTheShopsPage_IsRefused()
    {
        await using var shop = new Shop();
        using var client = new HttpClient { BaseAddress = new Uri(await shop.WaitForUrlAsync()) };

        Assert.That(await SendAsync(HttpMethod.Post, "/control/1/kill"), Is.EqualTo(HttpStatusCode.Forbidden), "a form");
        client.DefaultRequestHeaders.Add("X-Shop-Control", "1");
        Assert.That(await SendAsync(HttpMethod.Get, "/control/1/kill"), Is.EqualTo(HttpStatusCode.NotFound), "a link");
        Assert.That(await SendAsync(HttpMethod.Post, "/control/4/kill"), Is.EqualTo(HttpStatusCode.NotFound), "no instance of the shop");
        client.DefaultRequestHeaders.Add("Origin", "http://other.example");
        Assert.That(await SendAsync(HttpMethod.Post, "/control/1/kill"), Is.EqualTo(HttpStatusCode.Forbidden), "another site");
        Assert.That(await SendAsync(HttpMethod.Get, "/instances/1/api/prices"), Is.EqualTo(HttpStatusCode.OK), "it still runs");

        async Task<HttpStatusCode> SendAsync(HttpMethod method, string path)
        {
            using var request = new HttpRequestMessage(method, path);
            using var response = await client.SendAsync(request);
            return response.StatusCode;
        }
    }

    [Test]
    public async Task Instances_ThatRestartAtOnceAfterAllWereKilled_FormOneCluster()
    {
        await using var shop = new Shop();
        using var client = new HttpClient { BaseAddress = new Uri(await shop.WaitForUrlAsync()) };
        client.DefaultRequestHeaders.Add("X-Shop-Control", "1");
        await Task.WhenAll(Enumerable.Range(1, 3).Select(number => client.PostAsync($"/control/{number}/kill", content: null)));
        await Task.WhenAll(Enumerable.Range(1, 2).Select(number => client.PostAsync($"/control/{number}/restart", content: null)));
        await Wait.UntilAsync(
            async () =>
            {
                using var live = new StreamReader(await client.GetStreamAsync("/instances/1/distcache/live"));
                return (await live.ReadLineAsync())!.Contains("\"name\":\"instance-2\"", StringComparison.Ordinal);
            },
            "the first instance has the second as a member"
        );
    }

    [Test]
    public async Task Instance_ThatIsAskedUnderAnotherHostName_Refuses()
    {
        var folder = Directory.CreateTempSubdirectory("distcache-shop-");
        try
        {
            string[] words =
            [
                RepositoryRoot.ProgramOf("samples/WebApp"),
                "instance",
                $"--Folder={folder.FullName}",
                "--DistCache:Cluster:NodeName=instance-1",
                "--DistCache:Cluster:Listen=127.0.0.1:0",
            ];
            await using var instance = ChildProcess.Start(Programs.DotNet, words, new ProcessOptions());
            var page = $"http://{(await instance.ReadAfterAsync("http://")).Split(' ')[0]}/distcache";
            using var client = new HttpClient();
            Assert.That((await client.GetAsync(page)).StatusCode, Is.EqualTo(HttpStatusCode.OK));
            client.DefaultRequestHeaders.Host = "other.example";
            Assert.That((await client.GetAsync(page)).StatusCode, Is.EqualTo(HttpStatusCode.BadRequest));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task ChangePriceAsync(IBrowser browser, string url, ColorScheme scheme, int width, string before, string after)
    {
        await using var context = await browser.NewContextAsync(
            new()
            {
                ColorScheme = scheme,
                ViewportSize = new() { Width = width, Height = 860 },
            }
        );
        context.SetDefaultTimeout(Chromium.PatienceMilliseconds);
        var page = await context.NewPageAsync();
        var problems = new ConcurrentQueue<string>();
        page.PageError += (_, error) => problems.Enqueue(error);
        page.Request += (_, request) =>
        {
            if (!request.Url.StartsWith(url, StringComparison.Ordinal))
            {
                problems.Enqueue($"A resource from elsewhere: {request.Url}");
            }
        };

        await page.GotoAsync(url);
        await WaitForPricesAsync(page, before);

        // By keyboard, as by mouse.
        await page.GetByRole(AriaRole.Button, new() { Name = "Raise the price by 10 cents" }).FocusAsync();
        await page.Keyboard.PressAsync("Enter");
        await WaitForPricesAsync(page, after);

        // What a visitor writes stays text, also at the next instances.
        const string Name = "<img src=x onerror=alert(1)> & \"Ada\"";
        await page.GetByLabel("Who are the seeds for?").FillAsync(Name);
        await page.Keyboard.PressAsync("Enter");
        await page.GetByText($"{Name}0 in the basket").WaitForAsync();
        await page.ReloadAsync();
        await page.GetByText($"{Name}0 in the basket").WaitForAsync();

        await WaitForPricesAsync(page, after);
        Assert.That(
            await page.EvaluateAsync<bool>("document.documentElement.scrollWidth <= innerWidth"),
            "nothing is wider than the window"
        );
        await Chromium.TakePictureAsync(page, $"shop-{scheme}-{width}");
        Assert.That(problems, Is.Empty);
    }

    private static Task WaitForPricesAsync(IPage page, string price) =>
        page.WaitForFunctionAsync(
            "([selector, price]) => [...document.querySelectorAll(selector)].every(shown => shown.textContent === price)",
            new[] { Prices, price }
        );
}
