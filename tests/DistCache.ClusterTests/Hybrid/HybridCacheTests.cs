using System.Diagnostics;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.ClusterTests;

/// <summary>HybridCache in three processes, one of which is killed.</summary>
[Platform(Unix)]
internal sealed class HybridCacheTests : ClusterTest
{
    private const int Nodes = 3;
    private const int CallersPerNode = 100;
    private const int Attempts = 3;

    /// <summary>Longer than the machine may be busy: a claim ends after half of it, or when the members declare its node dead.</summary>
    private const string PatientWait = "--DistCache:Hybrid:MaximumWait=00:02:00";

    /// <summary>A factory that runs until its process is killed.</summary>
    private static readonly TimeSpan Endless = TimeSpan.FromHours(1);

    private static readonly TimeSpan Short = TimeSpan.FromMilliseconds(200);

    [Test]
    public async Task GetOrCreate_HundredCallersOnEachOfThreeNodes_RunOneFactory()
    {
        var cluster = await StartAsync();
        await AssertOnceAsync(cluster, async key =>
        {
            var before = await CountAsync(cluster);
            var values = await Task.WhenAll(
                cluster.Running.Select(index => cluster[index].CreateAsync(Repeat(key), Cluster.NameOf(index), Short))
            );
            Assert.That(values.SelectMany(static value => value), Has.Exactly(Nodes * CallersPerNode).Items);
            return (await CountAsync(cluster) - before, values.SelectMany(static value => value).Distinct().Count());
        });

        for (var remover = 0; remover < Nodes; remover++)
        {
            await Task.WhenAll(cluster.Running.Select(index => cluster[index].CreateAsync(Keys(20), $"old {remover}", TimeSpan.Zero)));
            await cluster[remover].RemoveTagAsync();
            var made = await Task.WhenAll(cluster.Running.Select(index => cluster[index].CreateAsync(Keys(20), "new", TimeSpan.Zero)));
            Assert.That(
                made.SelectMany(static value => value),
                Has.All.EqualTo("new"),
                "A removed tag is gone on all nodes when the call has returned."
            );
            await cluster[remover].RemoveTagAsync();
        }
    }

    [Test]
    public async Task GetOrCreate_RunnerKilledInTheMiddle_RunsOneMoreFactory()
    {
        var cluster = await StartAsync();
        await AssertOnceAsync(cluster, async key =>
        {
            var before = await cluster[0].CountFactoriesAsync();
            var lost = cluster[0].CreateAsync([key], "lost", Endless);
            await cluster.WaitUntilAsync(
                "the first node runs its factory",
                async () => await cluster[0].CountFactoriesAsync() > before,
                Cluster.AgreeTimeout
            );
            int[] others = [1, 2];
            before = await cluster[1].CountFactoriesAsync() + await cluster[2].CountFactoriesAsync();
            var waiting = Task.WhenAll(others.Select(index => cluster[index].CreateAsync(Repeat(key), Cluster.NameOf(index), Short)));
            await Task.Delay(Short);
            Assert.That(waiting.IsCompleted, Is.False);

            await cluster[0].KillAsync();
            Assert.That(async () => await lost, Throws.TypeOf<NodeGoneException>());
            var values = await waiting;
            var runs = await cluster[1].CountFactoriesAsync() + await cluster[2].CountFactoriesAsync() - before;
            await cluster.StartAsync(0);
            await cluster.WaitUntilAgreedAsync(areAllOwners: false);
            return (runs, values.SelectMany(static value => value).Distinct().Count());
        });
    }

    [Test]
    public async Task GetOrCreate_PrimariesKilledInTheMiddle_RunsAtMostOneMoreFactoryOnEachNode()
    {
        var cluster = await StartAsync();
        var keys = Keys(30);
        var made = Task.WhenAll(cluster[0].CreateAsync(keys, "first", 10 * Short), cluster[1].CreateAsync(keys, "second", 10 * Short));
        await cluster.WaitUntilAsync(
            "the factories run",
            async () => await cluster[0].CountFactoriesAsync() + await cluster[1].CountFactoriesAsync() >= keys.Length,
            Cluster.AgreeTimeout
        );
        await cluster[2].KillAsync();

        Assert.That((await made).SelectMany(static value => value), Has.All.EqualTo("first").Or.EqualTo("second"));
        Assert.That(
            await cluster[0].CountFactoriesAsync() + await cluster[1].CountFactoriesAsync(),
            Is.InRange(keys.Length, 3 * keys.Length)
        );
    }

    [Test]
    public async Task RemoveByTag_WhileAMemberIsSilent_IsDoneOnTheOthers_AndThereOnceItAnswers()
    {
        var cluster = await StartAsync();
        await Task.WhenAll(cluster.Running.Select(index => cluster[index].CreateAsync(Keys(20), "old", TimeSpan.Zero)));
        cluster[2].Pause();
        await cluster[0].RemoveTagAsync();
        Assert.That(await cluster[1].CreateAsync(Keys(20), "new", TimeSpan.Zero), Has.All.EqualTo("new"));

        cluster[2].Continue();
        await cluster.WaitUntilAsync(
            "the paused node has heard of it",
            async () => !(await cluster[2].CreateAsync(Keys(20), "newer", TimeSpan.Zero)).Contains("old"),
            Cluster.AgreeTimeout
        );
    }

    [Test]
    public async Task NodeOfRelease02_SharesObjectsReplacementsAndTagsBothWays()
    {
        using var released = new ReleasedNode("0.2", hasHybridCache: true);
        await released.BuildAsync();
        var cluster = NewCluster(2, NodeHost.ConsoleRole, PatientCalls, PatientWait);
        await Task.WhenAll(cluster.StartAsync(0), cluster.StartAsync(1, released.Program));
        await cluster.WaitUntilAgreedAsync();
        foreach (var (writer, reader) in new[] { (cluster[0], cluster[1]), (cluster[1], cluster[0]) })
        {
            Assert.That(await writer.CreateAsync(Keys(20), "made", TimeSpan.Zero), Has.All.EqualTo("made"));
            Assert.That(await reader.CreateAsync(Keys(20), "missed", TimeSpan.Zero), Has.All.EqualTo("made"));
            await writer.ReplaceAsync(Keys(20), "replaced");
            Assert.That(await reader.CreateAsync(Keys(20), "missed", TimeSpan.Zero), Has.All.EqualTo("replaced"));
            await reader.RemoveTagAsync();
        }

        Assert.That(await cluster[1].CreateAsync(Keys(20), "last", TimeSpan.Zero), Has.All.EqualTo("last"));
    }

    [Test]
    public void AddHybridCache_BehindAddDistCache_IsMicrosofts()
    {
        Assert.That(TypeOf(static services => services.AddDistCache(static _ => { }).AddHybridCache()), Does.StartWith("Microsoft."));
        Assert.That(
            TypeOf(static services => services.AddDistCache(static _ => { }).AddDistCacheHybridCache()),
            Does.StartWith("DistCache.")
        );
        Assert.That(TypeOf(static services => services.AddDistCacheHybridCache().AddHybridCache()), Does.StartWith("DistCache."));
        Assert.That(TypeOf(static services => services.AddHybridCache().Services.AddDistCacheHybridCache()), Does.StartWith("DistCache."));

        static string TypeOf(Action<IServiceCollection> add)
        {
            var services = new ServiceCollection();
            add(services);
            using var provider = services.BuildServiceProvider();
            return provider.GetRequiredService<HybridCache>().GetType().FullName!;
        }
    }

    /// <summary>One factory ran and all got what it made. Where a process had no processor for a while, another one may have taken its place: that says nothing.</summary>
    private static async Task AssertOnceAsync(Cluster cluster, Func<string, Task<(int Runs, int Values)>> act)
    {
        for (var attempt = 1; attempt <= Attempts; attempt++)
        {
            var began = Stopwatch.GetTimestamp();
            var result = await act($"once:{attempt}");
            if (result == (1, 1))
            {
                return;
            }

            // A process reports its starvation by another way than its replies.
            await Task.Delay(TimeSpan.FromSeconds(1));
            Assert.That(
                cluster.Starvations.Any(starved => starved.To > began),
                $"{result.Runs} factories ran, and callers got {result.Values} values."
            );
            TestContext.Out.WriteLine($"Attempt {attempt}, busy machine: {result.Runs} factories.");
        }

        Assert.Inconclusive($"This machine was too busy, {Attempts} times.");
    }

    private static string[] Repeat(string key) => [.. Enumerable.Repeat(key, CallersPerNode)];

    private static string[] Keys(int count) => [.. Enumerable.Range(0, count).Select(static i => $"key:{i}")];

    private static async Task<int> CountAsync(Cluster cluster) =>
        (await Task.WhenAll(cluster.Running.Select(index => cluster[index].CountFactoriesAsync()))).Sum();

    private async Task<Cluster> StartAsync()
    {
        var cluster = NewCluster(Nodes, NodeHost.ConsoleRole, PatientCalls, PatientWait);
        await cluster.StartAllAsync();
        return cluster;
    }
}
