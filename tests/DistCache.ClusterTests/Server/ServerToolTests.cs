using System.IO.Compression;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;

namespace DistCache.ClusterTests;

/// <summary>The server as its users first meet it.</summary>
[Parallelizable]
internal sealed class ServerToolTests : ServerTest
{
    [Test]
    public async Task Tool_InstalledFromALocalFeed_AnswersRedisCli()
    {
        var configuration = new DirectoryInfo(AppContext.BaseDirectory).Parent!.Name;
        var project = RepositoryRoot.Combine("src", "DistCache.Server");
        await DotNetAsync("pack", project, "--no-build", "-c", configuration, "-o", Path.Combine(Folder, "feed"), "-nodeReuse:false");
        await DotNetAsync("tool", "install", "DistCache.Server", "--tool-path", "tools", "--source", "feed");
        AssertNoticesCoverAllAssemblies(Directory.GetFiles(Path.Combine(Folder, "feed")).Single());
        Command = [Programs.Find("distcache", Path.Combine(Folder, "tools"))!];
        Assert.That(Command[0], Does.StartWith(Folder));
        Variables["DOTNET_ROOT"] = Path.GetFullPath("../../..", RuntimeEnvironment.GetRuntimeDirectory());

        var server = await ServeAsync();
        Assert.That(await server.RedisAsync("set greeting hello", "get greeting"), Is.EqualTo(["OK", "hello"]));
        Assert.That(await RunAsync($"status {server.Url.Authority}"), Does.Match($"{server.Peer} .*Alive .*100.0%"));
        Assert.That((await server.GetAsync("metrics")).Text, Does.Contain("distcache_"));
        await server.StopAsync();
    }

    /// <summary>The default ports are free only in a network of this test's own.</summary>
    [Test]
    public async Task Serve_WithoutArguments_ListensOnLoopbackOnly()
    {
        SwitchedNetwork.Require();
        using var network = new SwitchedNetwork(1);
        Command = [.. network.LauncherOf(0), .. BuiltCommand];
        Variables.Clear();
        Variables["ASPNETCORE_URLS"] = "http://*:5000";
        Variables["ASPNETCORE_PREFERHOSTINGURLS"] = "true";
        Variables["Kestrel__Endpoints__Open__Url"] = "http://*:5001";
        var server = await ServeAsync();
        Assert.That(await RunAsync("status"), Does.Contain("Healthy"));
        Assert.That(server.Process.Output, Does.Contain("no effect: ASPNETCORE_URLS"));

        Command = network.LauncherOf(0);
        Assert.That(
            Regex.Matches(await RunAsync("ss -Hltn"), @"\S+:\d+").Select(static match => match.Value),
            Is.EquivalentTo(["127.0.0.1:7600", "127.0.0.1:6379", "127.0.0.1:7680"])
        );
    }

    [Test]
    public async Task Serve_WhoseDefaultHttpPortIsTaken_NamesARemedyThatWorks()
    {
        SwitchedNetwork.Require();
        using var network = new SwitchedNetwork(1);
        Command = [.. network.LauncherOf(0), .. BuiltCommand];
        Variables.Clear();
        await ServeAsync("--cluster other --listen 127.0.0.1:0 --redis 127.0.0.1:0");

        var failure = await AssertFailsAsync("serve", "7680 is in use.*Windows.*DistCache__Http__Listen=");

        Variables["DistCache__Http__Listen"] = Regex.Match(failure.Errors, @"DistCache__Http__Listen=([\d.]+:\d+)").Groups[1].Value;
        await ServeAsync();
        Assert.That(await RunAsync("status"), Does.Contain("127.0.0.1:7600"));
    }

    [Test]
    public async Task Help_OfEachCommand_ListsFlagsThatTheManualExplains(
        [Values("serve", "status", "check", "may-stop", "backup", "secret")] string command
    )
    {
        var page = await File.ReadAllTextAsync(
            RepositoryRoot.Combine("docs", command == "serve" ? "operating/dedicated-servers.md" : "reference/cli.md")
        );
        var flags = Regex
            .Matches(await RunAsync($"{command} --help"), "(?m)(?<=^  )--[a-z-]+")
            .Select(static match => match.Value)
            .ToList();
        Assert.That(flags, Does.Contain("--config"));
        Assert.That(flags.Where(flag => !page.Contains($"`{flag}`", StringComparison.Ordinal)), Is.Empty);
    }

    private async Task DotNetAsync(params string[] words) =>
        (await ChildProcess.RunAsync(Programs.DotNet, words, new() { WorkingDirectory = Folder }, TimeSpan.FromMinutes(5))).EnsureSuccess();

    private static void AssertNoticesCoverAllAssemblies(string path)
    {
        using var package = ZipFile.OpenRead(path);
        using var notices = new StreamReader(package.GetEntry("THIRD-PARTY-NOTICES.txt")!.Open());
        Assert.That(
            package.Entries.Select(static entry => entry.Name).Where(static name => Regex.IsMatch(name, @"^(?!DistCache\.).*\.dll$")),
            Is.EquivalentTo(Regex.Matches(notices.ReadToEnd(), @"[\w.]+\.dll").Select(static name => name.Value)),
            "Add the licence of each new dependency to src/DistCache.Server/THIRD-PARTY-NOTICES.txt."
        );
    }
}
