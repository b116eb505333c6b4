using System.Collections.Concurrent;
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
