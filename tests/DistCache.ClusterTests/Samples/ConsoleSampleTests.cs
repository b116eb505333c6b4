using System.Text.RegularExpressions;

namespace DistCache.ClusterTests;

/// <summary>Types into processes of samples/Console, which all start with the same command.</summary>
[Category("Processes")]
[Parallelizable]
internal sealed class ConsoleSampleTests
{
    private const string Usage = "Commands: set KEY VALUE, get KEY, remove KEY, incr KEY, members.";

    /// <summary>A busy machine must not cause a timeout, and no log line may come between a command and its answer.</summary>
    private static readonly string[] Settings =
    [
        "--environment=Development",
        ClusterTest.LongCallTimeout,
        "--DistCache:Cluster:JoinTimeout=50s",
        "--Logging:Console:LogToStandardErrorThreshold=Trace",
    ];

    [Test]
    public async Task TwoProcesses_OneIsKilled_TheOtherKeepsTheEntries()
    {
        var peers = TakePeers(2);
        await using var first = Start(peers);
        await first.ReadAfterAsync(Usage);
        await using var second = Start(peers);
        await second.ReadAfterAsync(Usage);
        await WaitUntilSafeAsync(first);
        await WaitUntilSafeAsync(second);

        Assert.That(await AskAsync(first, "set greeting hello  big world"), Is.EqualTo("OK"));
        Assert.That(await AskAsync(second, "get greeting"), Is.EqualTo("hello  big world"));
        Assert.That(await AskAsync(second, "remove greeting"), Is.EqualTo("OK"));
        Assert.That(await AskAsync(first, "get greeting"), Is.EqualTo("(not found)"));
        Assert.That(await AskAsync(first, "incr visits"), Is.EqualTo("1"));
        Assert.That(await AskAsync(second, "incr visits"), Is.EqualTo("2"));

        // With many keys, the killed process is the primary for some of them.
        string[] keys = [.. Enumerable.Range(0, 20).Select(static i => $"key:{i}")];
        foreach (var key in keys)
        {
            Assert.That(await AskAsync(first, $"set {key} value of {key}"), Is.EqualTo("OK"));
        }

        await WaitUntilSafeAsync(first);
        await first.KillAsync();
        await Wait.UntilAsync(async () => (await AskAsync(second, "members")).Contains(" Dead"), "the first process is declared dead");

        foreach (var key in keys)
        {
            Assert.That(await AskAsync(second, $"get {key}"), Is.EqualTo($"value of {key}"));
        }

        Assert.That(await AskAsync(second, "get visits"), Is.EqualTo("2"));
    }

    [Test]
    public async Task Input_ThatIsWrong_IsExplained_AndItsEndStopsTheProcess()
    {
        await using var process = Start(TakePeers(1));
        await process.ReadAfterAsync(Usage);

        foreach (var line in (string[])["", "help", "set", "set key", "get", "get two keys", "remove", "incr", "incr key 5", "members all"])
        {
            Assert.That(await AskAsync(process, line), Does.Contain(Usage), line);
        }

        Assert.That(await AskAsync(process, "  set   name   Ada "), Is.EqualTo("OK"));
        Assert.That(await AskAsync(process, "incr name"), Does.StartWith("Error: ").And.Contain("number"));
        Assert.That(await AskAsync(process, $"get {new string('k', 5_000)}"), Does.StartWith("Error: "));
        Assert.That(await AskAsync(process, "get name"), Is.EqualTo("Ada"));

        process.CloseInput();
        (await process.WaitForExitAsync()).EnsureSuccess();
    }

    /// <summary>The host treats SIGTERM like Ctrl+C, whose signal a test run in the background ignores.</summary>
    [Test]
    [Platform(ClusterTest.Unix)]
    public async Task Signal_WhileTheProcessWaitsForInput_StopsIt()
    {
        await using var process = Start(TakePeers(1));
        await process.ReadAfterAsync(Usage);

        process.Terminate();

        (await process.WaitForExitAsync()).EnsureSuccess();
    }

    private static string TakePeers(int count)
    {
        var first = FreePorts.TakeRange(count);
        return $"127.0.0.1:{first}-{first + count - 1}";
    }

    private static ChildProcess Start(string peers) =>
        ChildProcess.Start(
            Programs.DotNet,
            [RepositoryRoot.ProgramOf("samples/Console"), .. Settings],
            new() { Environment = { ["Peers"] = peers, ["DistCache__Cluster__Name"] = ClusterNames.OfThisTest } }
        );

    private static Task WaitUntilSafeAsync(ChildProcess process) =>
        Wait.UntilAsync(
            async () => Regex.IsMatch(await AskAsync(process, "members"), @"^\S+ Alive, \S+ Alive\. Safe to kill this process: True$"),
            "two members have all entries"
        );

    private static Task<string> AskAsync(ChildProcess process, string line)
    {
        process.WriteLine(line);
        return process.ReadLineAsync();
    }
}
