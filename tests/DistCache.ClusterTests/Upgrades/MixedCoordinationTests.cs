using System.Globalization;

namespace DistCache.ClusterTests;

/// <summary>Locks, cluster singletons and rate limits while the first of three nodes runs an earlier release.</summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class MixedCoordinationTests : ClusterTest
{
    private const int Old = 0;

    /// <summary>A lease that a test lets run out.</summary>
    private static readonly TimeSpan Short = TimeSpan.FromSeconds(4);

    /// <summary>A lease or a wait that outlasts the test.</summary>
    private static readonly TimeSpan Long = TimeSpan.FromHours(1);

    /// <summary>A waiter's request has more fields than release 0.2 knows, and so many that its MessagePack header is longer.</summary>
    [Test]
    public async Task Locks_ThatAnOldNodeLeadsOrReplicates_AreExtendedRenewedAndPassedOnBetweenTheReleases(
        [Values("0.2", "0.3")] string release
    )
    {
        var cluster = await StartAsync(release);
        var (ledByOld, copiedToOld) = (await FindNameAsync(cluster, Old, 1), await FindNameAsync(cluster, 1, Old));
        var survivor = (await cluster[2].TryLockAsync($"{copiedToOld} survivor", Short))!;
        await cluster[2].ExtendAsync(survivor, Long);

        await Task.WhenAll(
            PassAroundAsync(cluster, $"{ledByOld} extended", renews: false),
            PassAroundAsync(cluster, $"{ledByOld} renewed", renews: true),
            PassAroundAsync(cluster, $"{copiedToOld} extended", renews: false),
            PassAroundAsync(cluster, $"{copiedToOld} renewed", renews: true)
        );

        // The first lease has run out by now, and the old node has the only copy of the extension.
        await cluster[1].KillAsync();
        await cluster.WaitUntilAgreedAsync();
        Assert.That(await cluster[Old].TryLockAsync($"{copiedToOld} survivor", Long), Is.Null, "the lock has outlived its leader");
        await cluster[2].ExtendAsync(survivor, Long);
        await cluster[2].UnlockAsync(survivor);
        Assert.That(await cluster[Old].TryLockAsync($"{copiedToOld} survivor", Long), Is.Not.Null, "the lock is released");
    }

    /// <summary>The leader stores an extension whose answer comes too late, so the holder does not know the version of its lock.</summary>
    [Test]
    public async Task Lock_WhoseExtensionTimedOutAtALeaderOfRelease02_IsStillHeldAndIsReleased([Values] bool extendsAgain)
    {
        var cluster = NewCluster(2);
        await Task.WhenAll(cluster.StartAsync(Old, await ReleasedNode.GetProgramAsync("0.2")), cluster.StartAsync(1));
        await cluster.WaitUntilAgreedAsync();
        var name = await FindNameAsync(cluster, Old, 1);
        var token = (await cluster[1].TryLockAndRenewAsync(name, Long / 2, waitAtMost: Long))!;

        cluster[Old].Pause();
        Assert.That(
            () => cluster[1].ExtendAsync(token, Long),
            Throws.Exception.With.Message.StartsWith(nameof(DistCacheUnavailableException))
        );
        cluster[Old].Continue();
        await cluster.WaitUntilAgreedAsync();
        await cluster.WaitUntilSafeAsync();

        if (extendsAgain)
        {
            // This throws if the holder has lost the lock.
            await cluster[1].ExtendAsync(token, Long);
        }

        await cluster[1].UnlockAsync(token);
        Assert.That(await cluster[1].TryLockAsync(name, Long, waitAtMost: Short), Is.Not.Null, "the lock is released");
    }

    /// <summary>This test takes over 30 s: the upgraded nodes cannot learn from the old node that nobody holds the lock.</summary>
    [Test]
    public async Task RenewingLock_WithFewerUpgradedNodesThanMinimumMembers_NamesTheOldNodeAndWorksAfterTheNextUpgrade()
    {
        var cluster = NewCluster(
            3,
            NodeHost.ConsoleRole,
            "--DistCache:Replication:Timeout=00:00:03",
            "--DistCache:Replication:MinimumMembers=2",
            $"--{TermReporter.Lease}=00:00:30"
        );
        await Task.WhenAll(cluster.StartAsync(Old, await ReleasedNode.GetProgramAsync("0.2")), cluster.StartAsync(1));
        await cluster.WaitUntilAgreedAsync();

        Assert.That(() => cluster[1].TryLockAndRenewAsync("lock", Long), NamesTheOldNode());
        Assert.That(() => cluster[1].TryLockAndRenewAsync("lock", Long, waitAtMost: Long), NamesTheOldNode(), "a waiter does not hang");
        Assert.That(await cluster[Old].TryLockAsync("lock", Long, waitAtMost: Long), Is.Not.Null, "the failed calls have left no lock");
        Assert.That(await cluster[1].TryLockAsync("fixed", Long), Is.Not.Null, "a fixed lease needs no confirmation");
        Assert.That(TermReporter.ReadTerms(cluster[1].Errors), Is.Empty);

        await cluster.StartAsync(2);
        await cluster.WaitUntilAsync("an upgraded node runs the singleton", () =>
            TermReporter.ReadTerms(cluster[1].Errors + cluster[2].Errors).Any()
        );
        Assert.That(await cluster[2].TryLockAndRenewAsync("renewing", Long, waitAtMost: Long), Is.Not.Null);
        Assert.That(await cluster[Old].TryLockAsync("renewing", Long), Is.Null);
    }

    [Test]
    public async Task RateLimit_BesideAnOldNode_AllowsEachNodeItsShareUntilTheOldNodeIsGone([Values("0.1", "0.2")] string release)
    {
        var cluster = await StartAsync(release);
        var permits = CoordinationCommands.Limit.Permits;

        // So many partitions that each node leads some of them.
        var partitions = Enumerable.Range(0, 20).Select(static i => $"user {i}").ToArray();
        foreach (var node in (NodeProcess[])[cluster[1], cluster[2]])
        {
            Assert.That(await Task.WhenAll(partitions.Select(user => CountPermitsAsync(user, node))), Is.All.EqualTo(permits / 3));
            await cluster.WaitUntilAsync("the warning names the old node", () =>
                node.Errors.Contains($"[661] The member {Cluster.NameOf(Old)} ", StringComparison.Ordinal)
            );
        }

        if (release == "0.1")
        {
            Assert.That(() => cluster[1].TryLockAsync("lock", Long, waitAtMost: Long), NamesTheOldNode());
            Assert.That(() => cluster[1].TryLockAndRenewAsync("lock", Long, waitAtMost: Long), NamesTheOldNode());
        }

        Assert.That(await cluster[Old].StopAsync(), Is.Zero);
        await cluster.WaitUntilAgreedAsync();
        Assert.That(await CountPermitsAsync("newcomer", cluster[1]), Is.EqualTo(permits), "one node can use the whole limit");
        Assert.That(await CountPermitsAsync("newcomer", cluster[2]), Is.Zero, "the nodes count together");
        Assert.That(await cluster[1].TryLockAndRenewAsync("lock", Long), Is.Not.Null);
    }

    [Test]
    public async Task RateLimit_BesideRelease03_CountsAcrossTheReleases()
    {
        var cluster = await StartAsync("0.3");
        await cluster.WaitUntilSafeAsync();

        // So many partitions that each node leads some of them.
        for (var i = 0; i < 20; i++)
        {
            var (first, second) = i % 2 == 0 ? (Old, 1) : (1, Old);
            Assert.That(await CountPermitsAsync($"user {i}", cluster[first]), Is.EqualTo(CoordinationCommands.Limit.Permits));
            Assert.That(await CountPermitsAsync($"user {i}", cluster[second]), Is.Zero);
        }
    }

    private async Task<Cluster> StartAsync(string release)
    {
        var program = await ReleasedNode.GetProgramAsync(release);
        var cluster = NewCluster(3, NodeHost.ConsoleRole, PatientCalls);
        await Task.WhenAll(cluster.StartAsync(Old, program), cluster.StartAsync(1), cluster.StartAsync(2));
        await cluster.WaitUntilAgreedAsync();
        return cluster;
    }

    /// <summary>A hash tag. All keys and locks whose names begin with it have these owners.</summary>
    private static async Task<string> FindNameAsync(Cluster cluster, int leader, int replica)
    {
        foreach (var tag in Enumerable.Range(0, 1_000).Select(static i => $"{{{i}}}"))
        {
            if ((await cluster[1].OwnersOfAsync(tag)).SequenceEqual([Cluster.NameOf(leader), Cluster.NameOf(replica)]))
            {
                return tag;
            }
        }

        throw new InvalidOperationException($"No slot has the owners {Cluster.NameOf(leader)} and {Cluster.NameOf(replica)}.");
    }

    /// <summary>The lock outlasts its first lease, and then goes to an upgraded node, to the old node, and back.</summary>
    private static async Task PassAroundAsync(Cluster cluster, string name, bool renews)
    {
        var first = await (renews ? cluster[1].TryLockAndRenewAsync(name, Short) : cluster[1].TryLockAsync(name, Short));
        await (renews ? Task.CompletedTask : cluster[1].ExtendAsync(first!, Long));
        var waiter = cluster[2].TryLockAndRenewAsync(name, Long, waitAtMost: Long);

        // Another lock with the same lease tells when the first lease is over.
        Assert.That(await cluster[1].TryLockAsync($"{name} clock", Short), Is.Not.Null, name);
        Assert.That(await cluster[2].TryLockAsync($"{name} clock", Short, waitAtMost: Long), Is.Not.Null, name);

        // From here on, only a release explains that the lock is free.
        await cluster[1].ExtendAsync(first!, Long);
        var second = await PassOnAsync(1, first, waiter);
        var third = await PassOnAsync(2, second, cluster[Old].TryLockAsync(name, Long, waitAtMost: Long));
        await PassOnAsync(Old, third, cluster[2].TryLockAsync(name, Long, waitAtMost: Long));

        async Task<string?> PassOnAsync(int holder, string? token, Task<string?> next)
        {
            Assert.That(await Task.WhenAll(cluster.Running.Select(index => cluster[index].TryLockAsync(name, Long))), Is.All.Null, name);
            Assert.That(next.IsCompleted, Is.False, $"{name}: the next caller waits for {Cluster.NameOf(holder)}");
            await cluster[holder].UnlockAsync(token!);
            Assert.That(Number(await next), Is.GreaterThan(Number(token)), $"{name}: the token after that of {Cluster.NameOf(holder)}");
            return await next;
        }

        static long Number(string? token) => long.Parse(token!, CultureInfo.InvariantCulture);
    }

    /// <summary>Takes permits until one is refused, or until the node has allowed more than the limit.</summary>
    private static async Task<int> CountPermitsAsync(string partition, NodeProcess node)
    {
        var count = 0;
        while (count <= CoordinationCommands.Limit.Permits && await node.TryPermitAsync(partition))
        {
            count++;
        }

        return count;
    }

    private static NUnit.Framework.Constraints.Constraint NamesTheOldNode() =>
        Throws
            .Exception.With.Message.StartsWith(nameof(DistCacheUnavailableException))
            .And.Message.Contains(Cluster.NameOf(Old))
            .And.Message.Contains("Finish the upgrade");
}
