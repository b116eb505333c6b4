using System.Collections.Concurrent;
using System.Text.Json;
using DistCache.Dashboard;
using DistCache.Diagnostics;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Playwright;

namespace DistCache.ClusterTests;

/// <summary>The dashboard of three web applications in a real browser.</summary>
[Platform(ClusterTest.Unix)]
[Category("Processes")]
internal sealed class DashboardPageTests : ClusterTest
{
    private const string Markup = "<img src=x onerror=alert(1)>";

    [Test]
    public async Task Dashboard_NodeIsKilled_ShowsItDead()
    {
        await using var chromium = await Chromium.StartAsync();
        var cluster = NewCluster(3, NodeHost.WebRole, PatientCalls, "--environment=Development");
        await cluster.StartAllAsync();
        await FillAsync(cluster, 300, "key");
        await cluster[0].SetAsync(Markup, "value");

        await using var context = await chromium.Browser.NewContextAsync(
            new()
            {
                ColorScheme = ColorScheme.Light,
                ViewportSize = new() { Width = 1280, Height = 900 },
            }
        );
        context.SetDefaultTimeout(Chromium.PatienceMilliseconds);
        var page = await context.NewPageAsync();
        var problems = new ConcurrentQueue<string>();
        page.PageError += (_, error) => problems.Enqueue(error);
        page.Console += (_, message) => _ = message.Type == "error" ? Task.Run(() => problems.Enqueue(message.Text)) : Task.CompletedTask;

        await page.GotoAsync($"{cluster.UrlOf(0)}/distcache");
        await page.GetByText("3 alive").WaitForAsync();
        await cluster.WaitUntilAsync("the page shows that reads hit", async () =>
        {
            await cluster[0].GetAsync([.. Enumerable.Range(0, 300).Select(static i => $"key:{i}")]);
            return await page.Locator("#ratio").TextContentAsync() == "100 %";
        });

        // Text from outside stays text.
        await page.GetByLabel("Key", new() { Exact = true }).FillAsync(Markup);
        await page.Keyboard.PressAsync("Enter");
        await page.GetByText("5 bytes").WaitForAsync();
        await Chromium.TakePictureAsync(page, "dashboard-light-1280");

        await cluster[2].KillAsync();
        await page.Locator("tr.gone").GetByText(Cluster.NameOf(2), new() { Exact = true }).WaitForAsync();
        await page.GetByText("2 alive, 1 dead").WaitForAsync();
        Assert.That(
            await page.EvaluateAsync<string>("getComputedStyle(document.querySelector('tr.gone .dot')).backgroundColor"),
            Is.EqualTo("rgb(192, 52, 43)"),
            "red"
        );
        await page.EmulateMediaAsync(new() { ColorScheme = ColorScheme.Dark });
        await page.SetViewportSizeAsync(390, 860);
        Assert.That(
            await page.EvaluateAsync<bool>("document.documentElement.scrollWidth <= innerWidth"),
            "nothing is wider than the window"
        );
        await Chromium.TakePictureAsync(page, "dashboard-dark-390");
        Assert.That(problems, Is.Empty);
    }

    /// <summary>What is rare, in a picture that the test makes.</summary>
    [Test]
    public async Task Dashboard_OfMembersWithLocksAndPendingWrites_ShowsThem()
    {
        var uneven = new MemberPicture(
            "node-1",
            "10.0.0.1:7600",
            Markup,
            "Alive",
            1,
            0.5,
            new NodeStatus(
                "0.2",
                1_000,
                1 << 20,
                8 << 20,
                17,
                4_200,
                3 << 20,
                65_000,
                1,
                12,
                default,
                $"1.5 times the reads and 0.75 times the memory of an average member {Markup}",
                new OperationCounts(0, 0, 0, 0, new long[OperationRecorder.Buckets]),
                0,
                null
            )
        );
        var released = uneven with { Name = "node-2", Share = 0.5, Status = null };
        var picture = new ClusterPicture(
            "shop",
            "node-1",
            2,
            [uneven, released],
            [new ClusterEvent("node-2", DateTimeOffset.UnixEpoch, IsWarning: true, Markup)]
        );

        var builder = WebApplication.CreateBuilder(["--environment=Development", "--urls=http://127.0.0.1:0"]);
        builder.Services.AddDistCache();
        await using var application = builder.Build();
        application.MapDistCacheDashboard();
        await application.StartAsync();
        await using var chromium = await Chromium.StartAsync();
        await using var context = await chromium.Browser.NewContextAsync(
            new()
            {
                ColorScheme = ColorScheme.Light,
                ViewportSize = new() { Width = 1280, Height = 700 },
            }
        );
        context.SetDefaultTimeout(Chromium.PatienceMilliseconds);
        var page = await context.NewPageAsync();
        await page.RouteAsync("**/live", route =>
            route.FulfillAsync(
                new()
                {
                    ContentType = "text/event-stream",
                    Body = $"data: {JsonSerializer.Serialize(picture, DashboardJson.Default.ClusterPicture)}\n\n",
                }
            )
        );

        // The first answer is a proxy's during a deployment, after which a browser does not ask again by itself.
        await page.RouteAsync("**/live", static route => route.FulfillAsync(new() { Status = 502 }), new() { Times = 1 });
        await page.GotoAsync($"{application.Urls.Single()}/distcache");

        var row = page.Locator("#members tr").First;
        await row.GetByText("4.2K").WaitForAsync();
        Assert.That(
            await row.InnerTextAsync(),
            Does.Contain("fetching 17 slots")
                .And.Contain("3 MiB · 65K hits")
                .And.Contain("1 lock held")
                .And.Contain("12 pending writes")
                .And.Contain($"of an average member {Markup}")
        );
        Assert.That(await page.Locator("#events").InnerTextAsync(), Does.EndWith($"node-2: {Markup}"));
        await Chromium.TakePictureAsync(page, "dashboard-busy-1280");
        await page.EmulateMediaAsync(new() { ColorScheme = ColorScheme.Dark });
        foreach (var width in new[] { 1_181, 861, 390 })
        {
            await page.SetViewportSizeAsync(width, 860);
            Assert.That(
                await page.EvaluateAsync<bool>("document.documentElement.scrollWidth <= innerWidth"),
                $"nothing is wider than a window of {width}"
            );
            await Chromium.TakePictureAsync(page, $"dashboard-busy-{width}");
        }
    }
}
