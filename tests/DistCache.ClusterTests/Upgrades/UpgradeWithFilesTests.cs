namespace DistCache.ClusterTests;

/// <summary>Earlier releases and this build start on each other's files. Nodes of release 0.2 must start together.</summary>
[Platform(Unix)]
[Category("Processes")]
[Parallelizable]
internal sealed class UpgradeWithFilesTests : SavedClusterTest
{
    private const int FilesSetAside = 802;

    [Test]
    [Category("Extended")]
    public async Task FilesOfARelease_UnderNodesThatStartOneAfterAnother_AreLoadedWhole([Values("0.2", "0.3")] string release)
    {
        var cluster = NewSavedCluster(3);
        await cluster.StartAllAsync(await ReleasedNode.GetProgramAsync(release), LongJoin);
        var contents = await WriteRoundAsync(cluster);
        await EndAsync(cluster, isGraceful: false);
        var files = ListSavedFiles();

        await StartInTurnAsync(cluster, 2, 0, 1);

        await AssertHoldsAsync(cluster, contents);
        await AssertReplacedAsync(cluster, files);
        await AssertHoldsAsync(cluster, contents);
    }

    [TestCaseSource(typeof(Releases), nameof(Releases.Since), new object[] { "0.2" })]
    public Task RollBack_AfterACrashAndForwardAgain_KeepsEverything(string release) => RollBackAndForwardAsync(release, isGraceful: false);

    [TestCaseSource(typeof(Releases), nameof(Releases.Since), new object[] { "0.2" })]
    public Task RollBack_AfterAStopAndForwardAgain_KeepsEverything(string release) => RollBackAndForwardAsync(release, isGraceful: true);

    [TestCaseSource(typeof(Releases), nameof(Releases.Since), new object[] { "0.2" })]
    public async Task MixedCluster_KilledAndStartedTogether_HasEverything(string release)
    {
        var cluster = NewSavedCluster(3, LongJoin);
        await StartMixedAsync(cluster, release);
        var contents = await WriteRoundAsync(cluster);
        await EndAsync(cluster, isGraceful: false);

        // A node of release 0.2 continues its files.
        string[] files = [.. SavedFilesIn(FolderOf(1)), .. SavedFilesIn(FolderOf(2))];

        await StartMixedAsync(cluster, release);

        await AssertHoldsAsync(cluster, contents);
        await AssertReplacedAsync(cluster, files);
    }

    [Test]
    [Category("Extended")]
    public async Task Node_ThatReturnsToARunningClusterWithRelease02_SetsItsFilesAside()
    {
        var cluster = NewSavedCluster(3, LongJoin);
        await StartMixedAsync(cluster, "0.2");
        var contents = await WriteRoundAsync(cluster);
        await WaitForDiskAsync(cluster);
        await cluster[2].KillAsync();
        var files = SavedFilesIn(FolderOf(2)).ToDictionary(static file => Path.GetFileName(file), File.ReadAllBytes);
        await cluster.WaitUntilAgreedAsync();
        await OverwriteAndRemoveAsync(cluster, contents);

        await cluster.StartAsync(2);

        await cluster.WaitUntilAsync("the node warns that it has set its files aside", () => cluster[2].HasLogged(FilesSetAside));
        var unused = Directory.GetFiles(Path.Combine(FolderOf(2), "unused"), "*", SearchOption.AllDirectories);
        Assert.That(unused.ToDictionary(static file => Path.GetFileName(file), File.ReadAllBytes), Is.EqualTo(files));
        await AssertHoldsAsync(cluster, contents);
    }

    private async Task RollBackAndForwardAsync(string release, bool isGraceful)
    {
        var cluster = NewSavedCluster(3);
        await cluster.StartAllAsync();
        var contents = await WriteRoundAsync(cluster);
        await EndAsync(cluster, isGraceful);

        await cluster.StartAllAsync(await ReleasedNode.GetProgramAsync(release), LongJoin);
        await AssertHoldsAsync(cluster, contents);
        await WriteRoundAsync(cluster, contents);
        await EndAsync(cluster, isGraceful);
        var files = ListSavedFiles();

        await StartInTurnAsync(cluster, 0, 1, 2);
        await AssertHoldsAsync(cluster, contents);
        await AssertReplacedAsync(cluster, files);
        await AssertHoldsAsync(cluster, contents);
    }

    private static async Task StartMixedAsync(Cluster cluster, string release)
    {
        await Task.WhenAll(
            cluster.StartAsync(0, await ReleasedNode.GetProgramAsync(release)),
            cluster.StartAsync(1),
            cluster.StartAsync(2)
        );
        await cluster.WaitUntilAgreedAsync();
    }

    private async Task EndAsync(Cluster cluster, bool isGraceful)
    {
        await (isGraceful ? cluster[0].SaveClusterAsync() : WaitForDiskAsync(cluster));
        await (isGraceful ? cluster.StopInTurnAsync() : cluster.KillAllAsync());
    }
}
