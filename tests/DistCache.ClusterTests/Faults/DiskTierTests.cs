namespace DistCache.ClusterTests;

/// <summary>Each node holds more than twice its memory, so most of its values can only be on disk.</summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class DiskTierTests : SavedClusterTest
{
    private const int MemoryBytes = 16 << 20;
    private const int ValueBytes = 16_000;
    private const int Keys = 4_000;

    /// <summary>A tier keeps a quarter of so small a memory free. One round of writes must fit into far less than that.</summary>
    private const int KeysPerRound = 25;

    private string[] SettingsOf(int index) =>
        [
            "--DistCache:Near:Enabled=false",
            $"--DistCache:Memory:SizeLimit={MemoryBytes}",
            $"--DistCache:DiskTier:SizeLimit={512 << 20}",
            $"--DistCache:DiskTier:Folder={TierFolderOf(Cluster.NameOf(index))}",
        ];

    [Test]
    public async Task KillJoinAndStop_WithMostValuesOnDisk_LoseNothing()
    {
        var cluster = NewCluster(4, NodeHost.ConsoleRole, PatientCalls);
        var entries = await StartAndFillAsync(cluster);

        await cluster[0].KillAsync();
        await cluster.StartAsync(3, program: null, SettingsOf(3));
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);

        await cluster.WaitUntilSafeAsync();
        Assert.That(await cluster[1].StopAsync(), Is.Zero);
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);
    }

    [Test]
    public async Task Restart_WithMostValuesOnDisk_LosesNothing()
    {
        var cluster = NewSavedCluster(3);
        var entries = await StartAndFillAsync(cluster);

        await cluster[0].SaveClusterAsync();
        await cluster.KillAllAsync();
        await Task.WhenAll(
            Enumerable.Range(0, 3).Select(index => cluster.StartAsync(index, program: null, [LongJoin, .. SettingsOf(index)]))
        );
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);
    }

    [Test]
    public async Task NodeOfRelease02_ThatJoins_ImportsAndReadsTheValuesOnDisk()
    {
        var program = await ReleasedNode.GetProgramAsync("0.2");
        var cluster = NewCluster(4, NodeHost.ConsoleRole, PatientCalls);
        var entries = await StartAndFillAsync(cluster);

        await cluster.StartAsync(3, program);
        await cluster.WaitUntilAgreedAsync();
        await AssertHoldsAsync(cluster, entries);
    }

    private async Task<Dictionary<string, string>> StartAndFillAsync(Cluster cluster)
    {
        await Task.WhenAll(Enumerable.Range(0, 3).Select(index => cluster.StartAsync(index, program: null, SettingsOf(index))));
        await cluster.WaitUntilAgreedAsync();
        var entries = Enumerable
            .Range(0, Keys)
            .ToDictionary(static i => $"key:{i}", static i => $"{i}".PadRight(ValueBytes, (char)('a' + (i % 26))));
        foreach (var round in entries.Chunk(KeysPerRound))
        {
            await Task.WhenAll(round.Select(entry => cluster[0].SetAsync(entry.Key, entry.Value)));

            // Writes do not wait for the disk, so the test does.
            foreach (var index in cluster.Running)
            {
                await cluster.WaitUntilAsync("the tier has made room", async () =>
                    await HeldBytesAsync(index) - FileBytes(index) < MemoryBytes * 0.7
                );
            }
        }

        await cluster.WaitUntilSafeAsync();
        Assert.That(await Task.WhenAll(cluster.Running.Select(HeldBytesAsync)), Is.All.GreaterThan(2 * MemoryBytes));
        return entries;

        async Task<long> HeldBytesAsync(int index) => (await cluster[index].ViewAsync()).Entries * ValueBytes;
    }

    private string TierFolderOf(string node) => Path.Combine(Root, $"tier-{node}");

    private long FileBytes(int index) =>
        new DirectoryInfo(TierFolderOf(Cluster.NameOf(index))) is { Exists: true } folder
            ? folder.GetFiles("*", SearchOption.AllDirectories).Sum(static file => file.Length)
            : 0;
}
