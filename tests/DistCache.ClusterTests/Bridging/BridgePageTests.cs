using DistCache.Hosting;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.ClusterTests;

/// <summary>What an operator sees of a migration, in a real browser and in <c>distcache check</c>.</summary>
[Platform(ClusterTest.Unix)]
[Parallelizable]
internal sealed class BridgePageTests : ServerTest
{
    private const string Markup = "<b>basket</b>:";

    [Test]
    public async Task DashboardAndCheck_DuringAMove_ShowTheStepsAndWhatToWaitFor()
    {
        var seed = $"127.0.0.1:{FreePorts.Take()}";
        var flags = $"--peer --seeds {seed} --allow few-copies,no-majority-rule,not-healthy,split";
        var clock = ShopClock.Create(Path.Combine(Folder, "clock"));
        await using var copy = await StartAsync("one", "Copy", seed, seed);
        await using var prepare = await StartAsync("two", "Prepare", "127.0.0.1:0", seed);
        await using var context = await (await Chromium.GetAsync()).NewContextAsync();
        context.SetDefaultTimeout(Chromium.TimeoutMilliseconds);
        var page = await context.NewPageAsync();
        await page.GotoAsync($"{copy.Urls.Single()}/distcache");

        await ExpectAsync("waiting", "all instances run the same step");
        Assert.That(await page.Locator("#bridges .step").AllTextContentsAsync(), Is.EqualTo(["Copy: one", "Prepare: two"]));
        Assert.That(await CheckAsync(flags, exitCode: 0), Has.One.Match("^note bridge-wait one,two: .* Copy on one; Prepare on two"));
        await Chromium.TakePictureAsync(page, "bridge-deployment");

        // An instance checks the others every 5 s. If it missed the second one, it would restart the wait only after the clock's jump.
        var progress = copy.Services.GetRequiredService<BridgeRegistration>().Progress!;
        await progress.UpdateAsync();
        await prepare.StopAsync();
        await ExpectAsync("waiting", "min until all entries are copied");
        clock.Advance(TimeSpan.FromMinutes(20));
        await progress.UpdateAsync();
        await ExpectAsync("ready", "ready for the next step. Deploy Switch.");
        Assert.That(await RunAsync($"check {flags},bridge-wait"), Does.Contain("NOTE bridge-ready: one").And.Contain("Deploy Switch."));

        await copy.Services.GetRequiredService<IDistributedCache>().SetStringAsync($"{Markup}1", "tea");
        await ExpectAsync("waiting", $"still need the old cache: \"{Markup}\"");

        await copy.StopAsync();
        await ExpectAsync("waiting", "connected again");

        Task ExpectAsync(string state, string text) => page.Locator($"#bridges .{state}", new() { HasText = text }).WaitForAsync();
    }

    private async Task<WebApplication> StartAsync(string name, string step, string listen, string seed)
    {
        var app = MovingShop.Build([
            "--environment=Development",
            "--urls=http://127.0.0.1:0",
            "--Logging:LogLevel:Default=None",
            "--OldCache=memory",
            $"--Keys={Folder}",
            $"--Clock={Path.Combine(Folder, "clock")}",
            $"--DistCache:BridgeStep={step}",
            $"--DistCache:Cluster:Name={Variables["DistCache__Cluster__Name"]}",
            $"--DistCache:Cluster:NodeName={name}",
            $"--DistCache:Cluster:Listen={listen}",
            $"--DistCache:Cluster:Seeds={seed}",
            "--DistCache:Cluster:JoinTimeout=50s",
            "--DistCache:Replication:Timeout=20s",
        ]);
        app.MapDistCacheDashboard("/distcache");
        await app.StartAsync();
        return app;
    }
}
