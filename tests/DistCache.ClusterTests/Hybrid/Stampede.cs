namespace DistCache.ClusterTests;

/// <summary>
/// Callers on several nodes that ask HybridCache for the same missing keys. No factory returns before <see cref="EndAsync"/>, so no caller
/// finds a stored object: without stampede protection each node runs its own factory.
/// </summary>
internal sealed class Stampede(NodeProcess[] nodes, Task<string?[][]> calls)
{
    /// <summary>Time for a caller that has begun to run a factory that it should not run. No correct result depends on it.</summary>
    private static readonly TimeSpan Overlap = TimeSpan.FromMilliseconds(500);

    /// <summary>Returns when all callers have begun and at least so many factories run. The nodes must not have used HybridCache before.</summary>
    /// <param name="cluster">The cluster.</param>
    /// <param name="indexes">The nodes with callers.</param>
    /// <param name="keys">Each node has one caller for each element.</param>
    /// <param name="factories">How many factories to wait for.</param>
    /// <param name="valueOf">What the factories of a node return; by default its name.</param>
    public static async Task<Stampede> BeginAsync(
        Cluster cluster,
        int[] indexes,
        string[] keys,
        int factories,
        Func<int, string>? valueOf = null
    )
    {
        var stampede = new Stampede(
            [.. indexes.Select(index => cluster[index])],
            Task.WhenAll(indexes.Select(index => cluster[index].CreateHeldAsync(keys, (valueOf ?? Cluster.NameOf)(index))))
        );
        await cluster.WaitUntilAsync("all callers have begun", async () =>
            await stampede.CountCallersAsync() == indexes.Length * keys.Length
        );
        await cluster.WaitUntilAsync($"{factories} factories run", async () => await stampede.CountFactoriesAsync() >= factories);
        await Task.Delay(Overlap);
        return stampede;
    }

    public async Task<int> CountFactoriesAsync() => (await Task.WhenAll(nodes.Select(static node => node.CountFactoriesAsync()))).Sum();

    /// <summary>Lets the factories return. Gives the values of the callers, by node.</summary>
    public async Task<string?[][]> EndAsync()
    {
        await Task.WhenAll(nodes.Select(static node => node.ReleaseFactoriesAsync()));
        return await calls;
    }

    private async Task<int> CountCallersAsync() => (await Task.WhenAll(nodes.Select(static node => node.CountCallersAsync()))).Sum();
}
