using System.Diagnostics;

namespace DistCache.ClusterTests;

/// <summary>
/// Nodes of an earlier release and of this build in one cluster. The default is a short run; the long one is
/// <code>
/// DISTCACHE_RUN_SECONDS=300 DISTCACHE_RUN_KEYS=200000 dotnet test -c Release tests/DistCache.ClusterTests --filter RollingUpgrade
/// </code>
/// </summary>
[Platform(Unix)]
[TestFixture("0.1")]
[TestFixture("0.2")]
internal sealed class UpgradeTests(string release) : ClusterTest
{
    private const int Nodes = 3;
    private const int ReadsBefore = 2_000;

    /// <summary>All of them upgraded, and one taken back.</summary>
    private const int ShortRun = Nodes + 1;

    private const int SlidingAttempts = 3;

    private static readonly TimeSpan Sliding = TimeSpan.FromSeconds(3);

    private readonly ReleasedNode _released = new(release);

    /// <summary>Release 0.1 knows no atomic operations, locks or removals by prefix.</summary>
    private bool KnowsChanges => release != "0.1";

    [OneTimeSetUp]
    public Task BuildReleasedNodeAsync() => _released.BuildAsync();

    [OneTimeTearDown]
    public void DeleteReleasedNode() => _released.Dispose();

    [Test]
    public async Task RollingUpgrade_FromTheReleasedBuildAndBackUnderLoad_LosesNothingAndFailsNothing()
    {
        var duration = TimeSpan.FromSeconds(LongRunTests.Setting("DISTCACHE_RUN_SECONDS", 0));
        var cluster = NewMixedCluster(Nodes);
        await cluster.StartAllAsync(_released.Program);
        var load = new Load(cluster, LongRunTests.Setting("DISTCACHE_RUN_KEYS", 5_000), TestContext.CurrentContext.Random.Next());
        load.Start();
        await cluster.WaitUntilAsync("there is load", () => Task.FromResult(load.Reads > ReadsBefore), Cluster.AgreeTimeout);
        for (var step = 0; step < ShortRun || load.Elapsed < duration; step++)
        {
            var isUpgrade = step / Nodes % 2 == 0;
            await ReplaceAsync(cluster, load, step % Nodes, isUpgrade ? null : _released.Program);
            TestContext.Out.WriteLine(
                $"{load.Elapsed.TotalSeconds:F1} s: {Cluster.NameOf(step % Nodes)} is {(isUpgrade ? "upgraded" : "taken back")}"
            );
        }

        await load.StopAsync();
        await cluster.WaitUntilAgreedAsync();
        var lost = await load.CheckAsync();
        var starvations = load.Starvations.ToArray();
        Array.ForEach(starvations, TestContext.Out.WriteLine);
        TestContext.Out.WriteLine(load.Describe());
        Assert.Multiple(() =>
        {
            Assert.That(load.Acknowledged, Is.Positive, "there was load");
            Assert.That(lost, Is.Empty);
            Assert.That(load.Failures.Where(call => Fault.FindReason(starvations, call) is null), Is.Empty);
        });
    }

    [Test]
    public async Task ReleasedNodeAndThisBuilds_ReadRemoveAndKeepAliveEachOthersEntries()
    {
        var cluster = NewMixedCluster(2);
        await Task.WhenAll(cluster.StartAsync(0, _released.Program), cluster.StartAsync(1));
        await cluster.WaitUntilAgreedAsync();

        var entries = await FillAsync(cluster, 200, "small");
        foreach (var (key, i) in Enumerable.Range(0, 8).Select(i => ($"large:{i}", i)))
        {
            entries[key] = new string((char)('a' + i), 1 << 20);
            await cluster[i % 2].PrepareAsync(key, entries[key]);
        }

        await AssertHoldsAsync(cluster, entries);
        string[] removed = [.. entries.Keys.Where((_, i) => i % 3 == 0)];
        await Task.WhenAll(removed.Select((key, i) => cluster[i % 2].PrepareRemovalAsync(key)));
        await AssertHasNoneAsync(cluster, removed);

        Array.ForEach(removed, key => entries.Remove(key));
        await AssertHoldsAsync(cluster, entries);
        var prefix = KnowsChanges ? "counter" : "small";
        foreach (var call in (Func<Task>[])[() => cluster[1].IncrementAsync("counter", 1), () => cluster[1].ClearAsync(prefix)])
        {
            var isRefused = Throws.Exception.With.Message.Contains(Cluster.NameOf(0)).And.Message.Contains("Finish the upgrade");
            Assert.That(call, KnowsChanges ? Throws.Nothing : isRefused);
        }

        await AssertHoldsAsync(cluster, entries);
        await Task.WhenAll(AssertSlidesAsync(cluster, writer: 0, user: 1), AssertSlidesAsync(cluster, writer: 1, user: 0));
    }

    [Test]
    public async Task HybridCache_WhileAReleasedNodeIsAMember_RunsAFactoryAtMostOnceOnEachNode()
    {
        var cluster = NewMixedCluster(3);
        await Task.WhenAll(cluster.StartAsync(0, _released.Program), cluster.StartAsync(1), cluster.StartAsync(2));
        await cluster.WaitUntilAgreedAsync();
        string[] keys = [.. Enumerable.Range(0, 10).SelectMany(static i => Enumerable.Repeat($"{i}", 10))];

        await Task.WhenAll(
            cluster[1].CreateAsync(keys, "first", TimeSpan.FromSeconds(1)),
            cluster[2].CreateAsync(keys, "first", TimeSpan.FromSeconds(1))
        );
        int[] runs = [await cluster[1].CountFactoriesAsync(), await cluster[2].CountFactoriesAsync()];
        Assert.That(runs, Has.All.InRange(0, 10), "A node runs its factory once, unless the other one was much faster.");

        Assert.That(await cluster[1].CreateAsync(keys, "second", TimeSpan.Zero), Has.All.EqualTo("first"), "The objects are stored.");
        await cluster[2].RemoveTagAsync();
        Assert.That(await cluster[1].CreateAsync(keys, "third", TimeSpan.Zero), Has.All.EqualTo("third"));
    }

    /// <summary>As docs/operations.md tells operators: no waiting times, each node goes when it may.</summary>
    private static async Task ReplaceAsync(Cluster cluster, Load load, int index, string? program)
    {
        await cluster.WaitUntilAsync($"{Cluster.NameOf(index)} may stop", cluster[index].IsSafeToStopAsync, Cluster.AgreeTimeout);

        // As a load balancer does: no new requests for the node that is about to stop.
        await load.LeaveAsync(index);
        Assert.That(await cluster[index].StopAsync(), Is.Zero, "a graceful stop is a success");
        await cluster.StartAsync(index, program);
        load.Use(index);
    }

    /// <summary>
    /// Entries of one node live for as long as the other one uses them, and no longer. An attempt in which a process got no processor for a while says nothing.
    /// </summary>
    private static async Task AssertSlidesAsync(Cluster cluster, int writer, int user)
    {
        for (var attempt = 1; attempt <= SlidingAttempts; attempt++)
        {
            var began = Stopwatch.GetTimestamp();
            var (fault, isJudged) = await SlideAsync(cluster[writer], cluster[user], $"sliding:{writer}:{attempt}");
            if (fault is null)
            {
                return;
            }

            // A process reports its starvation by another way than its replies.
            await Task.Delay(Sliding / 3);
            Assert.That(isJudged && !cluster.Starvations.Any(starvation => starvation.To > began), Is.False, fault);
            TestContext.Out.WriteLine($"Attempt {attempt}, busy machine: {fault}");
        }

        Assert.Inconclusive($"This machine was too busy for entries that live for {Sliding.TotalSeconds:F0} s, {SlidingAttempts} times.");
    }

    /// <summary>What was wrong, and whether the uses came so often that it counts.</summary>
    private static async Task<(string? Fault, bool IsJudged)> SlideAsync(NodeProcess writer, NodeProcess user, string prefix)
    {
        string[] keys = [.. Enumerable.Range(0, 20).Select(i => $"{prefix}:{i}")];
        string[] unused = [.. keys.Select(key => $"{key}:unused")];
        var used = Stopwatch.GetTimestamp();
        await Task.WhenAll(keys.Concat(unused).Select(key => writer.PrepareAsync(key, key, Sliding)));
        var written = Stopwatch.GetTimestamp();
        while (Stopwatch.GetElapsedTime(written) < Sliding * 1.5)
        {
            await Task.Delay(Sliding / 20);
            var now = Stopwatch.GetTimestamp();
            var values = await Cluster.UntilAnsweredAsync(() => user.GetAsync(keys));

            // A use is told to other owners up to a tenth of the window later.
            var unusedFor = Stopwatch.GetElapsedTime(used);
            if (unusedFor > Sliding * 0.8)
            {
                return ($"not used for {unusedFor.TotalSeconds:F1} s", IsJudged: false);
            }

            if (!values.SequenceEqual(keys))
            {
                return ($"{values.Count(value => value is null)} of {keys.Length} entries ended while they were used", IsJudged: true);
            }

            used = now;
        }

        var left = (await Cluster.UntilAnsweredAsync(() => user.GetAsync(unused))).Count(value => value is not null);
        return (left == 0 ? null : $"{left} of {unused.Length} entries are there longer than their window without a use", IsJudged: true);
    }

    /// <summary>The released build's default shows a read that no owner answers as a miss, which looks like a lost write.</summary>
    private Cluster NewMixedCluster(int count) =>
        NewCluster(count, NodeHost.ConsoleRole, PatientCalls, "--DistCache:Replication:OnReadFailure=Throw");
}
