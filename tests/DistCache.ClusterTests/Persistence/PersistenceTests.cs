using System.Diagnostics;

namespace DistCache.ClusterTests;

/// <summary>Processes that keep their entries on disk.</summary>
[Category("Processes")]
[Parallelizable]
internal sealed class PersistenceTests : SavedClusterTest
{
    private const int Keys = 3_000;

    /// <summary>Far more than one caller writes while a process stops.</summary>
    private const int MaximumLateWrites = 2_000_000;

    [Test]
    public async Task AllNodes_KilledAndStarted_HaveWhatWasAcknowledged()
    {
        var cluster = NewCluster();
        await cluster.StartAllAsync();
        var (entries, removed) = await WriteAsync(cluster);
        await WaitForDiskAsync(cluster);
        await cluster.KillAllAsync();
        await cluster.StartAllAsync();
        await AssertHoldsAsync(cluster, entries);
        await AssertHasNoneAsync(cluster, removed);
    }

    [Test]
    [Platform(Unix)]
    public async Task AllNodes_StoppedWhileTheyAreWrittenTo_HaveWhatWasAcknowledged()
    {
        var cluster = NewCluster();
        await cluster.StartAllAsync();
        var (entries, removed) = await WriteAsync(cluster);
        int[] running = [.. cluster.Running];
        var writing = running.Select(index => WriteToTheEndAsync(cluster[index], $"late:{index}")).ToArray();
        var codes = await Task.WhenAll(running.Select(index => cluster[index].StopAsync()));
        Assert.That(codes, Is.All.Zero);
        var late = (await Task.WhenAll(writing)).SelectMany(static written => written).ToDictionary();
        Assert.That(late, Is.Not.Empty);
        await cluster.StartAllAsync();
        await AssertHoldsAsync(cluster, entries);
        await AssertHoldsAsync(cluster, late);
        await AssertHasNoneAsync(cluster, removed);
    }

    private Cluster NewCluster() => NewSavedCluster(3, LongJoin);

    private static async Task<(Dictionary<string, string> Entries, string[] Removed)> WriteAsync(Cluster cluster)
    {
        var entries = await FillAsync(cluster, Keys, "kept");
        string[] removed = [.. (await FillAsync(cluster, 100, "removed")).Keys];
        await Task.WhenAll(removed.Select(key => cluster[0].RemoveAsync(key)));
        return (entries, removed);
    }

    /// <summary>Writes key after key until the process ends. Returns what was acknowledged.</summary>
    private static async Task<Dictionary<string, string>> WriteToTheEndAsync(NodeProcess node, string prefix)
    {
        Dictionary<string, string> acknowledged = [];
        var watch = Stopwatch.StartNew();
        for (var i = 0; i < MaximumLateWrites && watch.Elapsed < Cluster.AgreeTimeout; i++)
        {
            try
            {
                await node.SetAsync($"{prefix}:{i}", $"{i}");
                acknowledged.Add($"{prefix}:{i}", $"{i}");
            }
            catch (NodeErrorException)
            {
                // Not acknowledged.
            }
            catch (NodeGoneException)
            {
                return acknowledged;
            }
        }

        throw new TimeoutException($"The process has not ended after {watch.Elapsed} and {acknowledged.Count} acknowledged writes.");
    }
}
