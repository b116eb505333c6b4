using System.Net;

namespace DistCache.ClusterTests;

/// <summary>Servers that are set up as the help recommends.</summary>
[Parallelizable]
internal sealed class StrictServerTests : ServerTest
{
    private const string Strict = "--strict --secret-file peer";

    [Test]
    public async Task Servers_WithThePeerSecret_PassTheCheck_AndForgetACrashedVoter()
    {
        WriteFile("application", await RunAsync("secret"));
        WriteFile("peer", await RunAsync("secret --peer --app-secret-file application"));
        var port = FreePorts.Take();
        var first = await ServeAsync(
            $"{Strict} --node-name a --set Cluster:Zone=east --listen 0.0.0.0:{port} --advertise 127.0.0.1:{port}"
        );
        var second = await ServeAsync($"{Strict} --node-name b --set Cluster:Zone=west --seeds 127.0.0.1:{port}");
        await Task.WhenAll(first.WaitForOwnersAsync(2), second.WaitForOwnersAsync(2));
        var peers = $"--seeds {second.Peer} --strict --app-secret-file application";
        await RunAsync($"may-stop {peers} --wait 5m");
        Assert.That(await CheckAsync(peers, exitCode: 0), Is.Empty);
        await AssertFailsAsync($"check --seeds {second.Peer} --secret-file peer", "No seed has answered.*--strict");
        await AssertFailsAsync($"forget a {peers}", "a still answers");
        Assert.That((bool?)(await RunForJsonAsync($"forget typo {peers}", exitCode: 3))["forgotten"], Is.False);

        await first.Process.KillAsync();
        await Wait.UntilAsync(
            async () =>
                (await second.GetAsync("check")).Text is var text
                && text.Contains("no-quorum")
                && text.Contains("The server was declared dead"),
            "the locks have stopped"
        );
        Assert.That((bool?)(await RunForJsonAsync($"forget a {peers}"))["forgotten"], Is.True);
        await Wait.UntilAsync(
            async () => !(await second.GetAsync("check")).Text.Contains("no-quorum"),
            "the locks resume",
            Cluster.AgreeTimeout
        );
    }

    [Test]
    public async Task Node_ThatCannotServe_IsNotReadyUntilItCan()
    {
        WriteFile("peer", DistCacheSecrets.Create());
        var seed = $"127.0.0.1:{FreePorts.Take()}";
        var process = Start($"serve {Strict} --redis off --seeds {seed} --set Cluster:Role=Client --set Cluster:JoinTimeout=0s");
        var client = new ServerProcess(process, Peer: "", RedisPort: "", new Uri(await process.ReadAfterAsync("Dashboard: ")));
        Assert.That((await client.GetAsync("health/ready")).Code, Is.EqualTo(HttpStatusCode.ServiceUnavailable));
        Assert.That(await CheckAsync($"{client.Url}"), Has.One.Match("unsafe not-healthy .*: Unhealthy"));

        await ServeAsync($"{Strict} --listen {seed}");
        await Wait.UntilAsync(async () => (await client.GetAsync("health/ready")).Code == HttpStatusCode.OK);
    }

    [Test]
    public async Task Setting_WithoutEffect_StopsTheStart()
    {
        WriteFile("peer", DistCacheSecrets.Create());
        Variables["DistCache_Memory_SizeLimit"] = "1GB";
        Variables["DISTCACHE_REDIS_SERVICE_HOST"] = "set by Kubernetes";
        var result = await AssertFailsAsync($"serve {Strict} --json", "Strict refuses.*DistCache_Memory_SizeLimit.*two underscores");
        Assert.That(result.Errors, Does.Not.Contain("SERVICE_HOST"));
        Assert.That(result.Output, Does.StartWith("{"));
    }
}
