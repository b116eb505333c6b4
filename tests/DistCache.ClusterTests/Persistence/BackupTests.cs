namespace DistCache.ClusterTests;

/// <summary>A backup without the tool: save, copy each node's newest snapshot, and start a new cluster on the copies.</summary>
[Category("Processes")]
[Parallelizable]
internal sealed class BackupTests : SavedClusterTest
{
    private const int Nodes = 3;

    /// <summary>Far more than one caller writes during a backup.</summary>
    private const int MaximumWrites = 1_000_000;

    [TestCase(1, Category = "Extended")]
    [TestCase(5)]
    public async Task Backup_OfAClusterThatIsWrittenTo_IsRestoredIntoAClusterOfAnotherSize(int size)
    {
        var original = NewSavedCluster(Nodes);
        await original.StartAllAsync();
        var contents = await WriteRoundAsync(original);
        using var done = new CancellationTokenSource();
        var writing = WriteUntilAsync(original[1], done.Token);
        var folders = Path.Combine(Root, "restored");

        await original[0].SaveClusterAsync();
        for (var index = 0; index < Nodes; index++)
        {
            var target = Directory.CreateDirectory(Path.Combine(folders, Cluster.NameOf(index % size))).FullName;
            var newest = Directory.GetFiles(FolderOf(index), "*.snapshot").Max(StringComparer.Ordinal)!;
            File.Copy(newest, Path.Combine(target, $"backup of {Cluster.NameOf(index)}.snapshot"));
        }

        await done.CancelAsync();
        var concurrent = await writing;
        await original.KillAllAsync();
        var backups = Directory.GetFiles(folders, "*", SearchOption.AllDirectories);
        var restored = NewSavedCluster(size, FolderSetting(Path.Combine(folders, Cluster.Self)));

        // A single node has the default settings. Of five nodes, the two without a snapshot start first.
        await (size == 1 ? restored.StartAsync(0) : StartInTurnAsync(restored, [.. Enumerable.Range(0, size).Reverse()]));

        await AssertHoldsAsync(restored, contents);
        var values = await ReadAsync(restored[0], concurrent);
        Assert.That(
            concurrent.Where((key, i) => values[i] is { } value && value != key),
            Is.Empty,
            "A concurrent write is whole or absent."
        );
        await AssertReplacedAsync(restored, backups);
        await AssertHoldsAsync(restored, contents);
    }

    /// <summary>Writes key after key, each with itself as its value.</summary>
    private static async Task<string[]> WriteUntilAsync(NodeProcess node, CancellationToken done)
    {
        List<string> keys = [];
        while (!done.IsCancellationRequested && keys.Count < MaximumWrites)
        {
            keys.Add($"concurrent:{keys.Count}");
            await node.SetAsync(keys[^1], keys[^1]);
        }

        return [.. keys];
    }
}
