namespace DistCache.ClusterTests;

/// <summary>The other nodes write without an owner whose thread pool is starved, while a caller on that owner still runs.</summary>
[Category("Processes")]
internal sealed class StarvedOwnerTests : ClusterTest
{
    /// <summary>With the longer times, the starved node's requests time out before it reads their replies.</summary>
    [Test]
    public async Task Get_OnAStarvedOwnerThatHasMissedTheWrite_ReturnsTheNewValue()
    {
        var cluster = NewCluster(3, NodeHost.ConsoleRole);
        await cluster.StartAllAsync();
        string[] keys = [.. (await FillAsync(cluster, 60, "starved")).Keys];
        await cluster[0].FixPoolAsync();

        foreach (var milliseconds in (int[])[0, 100, 600, 1_500])
        {
            await cluster.WaitUntilSafeAsync();
            await cluster[0].GetAsync(keys);
            var signal = Path.Combine(Path.GetTempPath(), Path.GetRandomFileName());
            var reads = cluster[0].GetStarvedAsync(keys, signal, TimeSpan.FromMilliseconds(milliseconds));
            await cluster.WaitUntilAsync("the pool is blocked", () => File.Exists(signal));

            try
            {
                await cluster[1].SetAsync(keys, $"{milliseconds}");
            }
            finally
            {
                File.Delete(signal);
            }

            Assert.That(await reads, Is.All.EqualTo($"{milliseconds}"));
        }
    }
}
