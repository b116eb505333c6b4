namespace DistCache.ClusterTests;

/// <summary>Release 0.7 remembers 10,000 cleared prefixes and as many removed tags.</summary>
[Platform(Unix)]
[Category("Processes")]
[Parallelizable]
internal sealed class FullTableUpgradeTests : ClusterTest
{
    private int _objects;

    [Test]
    public async Task RollingUpgradeAndRollBack_WithFullTables_StartEachNodeAndKeepEachRemoval()
    {
        var released = await ReleasedNode.GetProgramAsync("0.7");
        var cluster = NewCluster(2, NodeHost.ConsoleRole, LongCallTimeout);
        await cluster.StartAllAsync(released);
        await cluster[0].SetAsync(["user:7:name", "kept"], "value");
        await cluster[0].RemoveTagsAsync(Names("tag", 10_000));
        await cluster[0].ClearAsync(Names("user", 10_000));

        await ReplaceAsync(cluster, 0, program: null);
        await Assert.ThatAsync(() => cluster[0].ClearAsync("user:"), Throws.Exception.With.Message.Contains("release 0.8"));

        await ReplaceAsync(cluster, 1, program: null);
        await cluster[0].ClearAsync("user:");
        await cluster[1].ClearAsync(Names("order", 9_999));
        await cluster[1].RemoveTagsAsync(Names("more", 200_000));

        await ReplaceAsync(cluster, 0, program: null);
        await ReplaceAsync(cluster, 1, released);
    }

    private static string[] Names(string prefix, int count) => [.. Enumerable.Range(0, count).Select(i => $"{prefix}:{i}:")];

    private async Task ReplaceAsync(Cluster cluster, int index, string? program)
    {
        string[] tagged = [$"object:{_objects++}"];
        await cluster[index].CreateAsync(tagged, "old", TimeSpan.Zero);
        await cluster[index].StopAsync();
        await cluster[1 - index].RemoveTagAsync();
        await cluster.StartAsync(index, program);
        await cluster.WaitUntilAgreedAsync();
        await cluster.WaitUntilSafeAsync();

        Assert.That(await cluster[index].CreateAsync(tagged, "new", TimeSpan.Zero), Is.All.EqualTo("new"));
        Assert.That(await cluster[index].GetAsync(["user:7:name", "kept"]), Is.EqualTo(new[] { null, "value" }));
    }
}
