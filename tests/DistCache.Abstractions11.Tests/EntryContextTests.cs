using DistCache.HybridExtensions;
using DistCache.Tests.Hybrid.Differential;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using static Microsoft.Extensions.Caching.Hybrid.HybridCacheEntryFlags;

[assembly: ReportStarvation]
[assembly: FailOnBrokenInvariants]

namespace DistCache.Tests;

/// <summary>The overloads whose factory takes a <see cref="HybridCacheEntryContext"/>, which the library inherits and cannot override.</summary>
[CancelAfter(TestTimeout.Milliseconds)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
[Parallelizable(ParallelScope.All)]
internal sealed class EntryContextTests
{
    private readonly List<IHost> _hosts = [];

    [TearDown]
    public async Task TearDown()
    {
        foreach (var host in _hosts)
        {
            using var limit = new CancellationTokenSource(TestTimeout.Time);
            await host.StopAsync(limit.Token);
            host.Dispose();
        }

        _hosts.Clear();
    }

    [TestCase(0, 16)]
    [TestCase(16, 128, Category = "Slow")]
    public async Task RandomCalls_WithContexts_GiveTheResultsAndFactoryRunsOfMicrosofts(int firstSeed, int endSeed, CancellationToken token)
    {
        for (var seed = firstSeed; seed < endSeed; seed++)
        {
            await DifferentialTests.CompareAsync(
                seed,
                static (seed, time, cache, microsoft) => new ContextSequence(seed, time) { Cache = cache, Microsoft = microsoft },
                token
            );
        }
    }

    [Test]
    public async Task Removal_OnAnyNodeWhileTheFactoryRuns_Lasts(
        [Values("key", "tag", "set")] string change,
        [Values(0, 1)] int node,
        CancellationToken token
    )
    {
        var caches = await StartTwoAsync(token);
        var (runs, mayEnd) = (new TaskCompletionSource(), new TaskCompletionSource());
        var slow = caches[0]
            .GetOrCreateAsync(
                "k",
                async (context, _) =>
                {
                    context.Expiration = TimeSpan.FromHours(1);
                    runs.SetResult();
                    await mayEnd.Task;
                    return "old";
                },
                tags: ["t"],
                cancellationToken: token
            )
            .AsTask();
        await runs.Task.WaitAsync(token);
        await (
            change switch
            {
                "key" => caches[node].RemoveAsync("k", token),
                "tag" => caches[node].RemoveByTagAsync("t", token),
                _ => caches[node].SetAsync("k", "new", cancellationToken: token),
            }
        );
        mayEnd.SetResult();

        Assert.That(await slow, Is.EqualTo("old"));
        foreach (var cache in caches)
        {
            Assert.That(
                await cache.GetOrCreateAsync("k", static (_, _) => new ValueTask<string>("new"), cancellationToken: token),
                Is.EqualTo("new")
            );
        }
    }

    [Test]
    public async Task Callers_OnTwoNodes_ShareOneRun(CancellationToken token)
    {
        var caches = await StartTwoAsync(token);
        var (runs, mayEnd) = (0, new TaskCompletionSource());
        var callers = Enumerable
            .Range(0, 20)
            .Select(caller =>
                caches[caller % 2]
                    .GetOrCreateAsync(
                        "k",
                        async (_, _) =>
                        {
                            await mayEnd.Task;
                            return Interlocked.Increment(ref runs);
                        },
                        cancellationToken: token
                    )
                    .AsTask()
            )
            .ToArray();

        // Both nodes have missed the key before a factory may end, so only the claim keeps the second one from running its own.
        await Wait.UntilAsync(() => caches.All(static cache => IsMaking(cache, "k")));
        mayEnd.SetResult();
        Assert.That(await Task.WhenAll(callers), Has.All.EqualTo(1));
        Assert.That(runs, Is.EqualTo(1));
    }

    /// <summary>Microsoft's context has no tags, so the compiler takes the extension method. The other tests get the inherited overload.</summary>
    [Test]
    public async Task ExtensionMethods_BesideTheOverloadsOfVersion11_Work([Values] bool isMicrosofts, CancellationToken token)
    {
        var time = new ManualTime();
        using var microsoft = new MicrosoftCache(time, static _ => { });
        var cache = isMicrosofts ? microsoft.Cache : (await StartTwoAsync(token))[0];
        await cache.GetOrCreateAsync(
            "1",
            static (context, _) =>
            {
                context.Tags.Add("late");
                return ValueTask.FromResult(10);
            },
            cancellationToken: token
        );
        var many = await cache.GetOrCreateManyAsync(
            [1, 2, 3],
            static id => $"{id}",
            static (_, _) => Task.FromResult(new Dictionary<int, int> { [2] = 20 }),
            cancellationToken: token
        );
        Assert.That(many.Values, Is.EqualTo([10, 20]));

        time.Advance(TimeSpan.FromSeconds(1));
        await cache.RemoveByTagAsync("late", token);
        Assert.That(await cache.TryGetAsync<int>("1", token), Is.EqualTo((false, 0)));
        Assert.That(await cache.TryGetAsync<int>("2", token), Is.EqualTo((true, 20)));
    }

    [Test]
    public async Task Result_ThatTheFactoryKeepsOutOfTheCluster_StaysInL1UntilItIsRemoved(CancellationToken token)
    {
        var (caches, runs) = (await StartTwoAsync(token), 0);
        Assert.That((await GetAsync(), await GetAsync()), Is.EqualTo((1, 1)));
        await caches[1].RemoveAsync("k", token);
        Assert.That(await GetAsync(), Is.EqualTo(2));

        ValueTask<int> GetAsync() =>
            caches[0]
                .GetOrCreateAsync(
                    "k",
                    (context, _) =>
                    {
                        context.Flags = DisableDistributedCacheWrite;
                        return ValueTask.FromResult(++runs);
                    },
                    cancellationToken: token
                );
    }

    /// <summary>By reflection, because this project does not see the library's internal types.</summary>
    private static bool IsMaking(HybridCache cache, string key) => (bool)cache.GetType().GetMethod(nameof(IsMaking))!.Invoke(cache, [key])!;

    private async Task<HybridCache[]> StartTwoAsync(CancellationToken token)
    {
        for (var i = 0; i < 2; i++)
        {
            var builder = Host.CreateEmptyApplicationBuilder(null);
            builder
                .Services.AddDistCacheHybridCache(static options => options.MaximumWait = TestTimeout.Time)
                .AddDistCache(options =>
                {
                    (options.Cluster.Listen, options.Cluster.Profile, options.Cluster.JoinTimeout) = (
                        "127.0.0.1:0",
                        ClusterProfile.Fast,
                        TestTimeout.Time
                    );
                    options.Replication.Timeout = TimeSpan.FromSeconds(20);
                    if (_hosts.Count == 2)
                    {
                        options.Cluster.Seeds.Add(MembersOf(_hosts[0]).Single(static member => member.IsSelf).Address);
                    }
                });
            _hosts.Add(builder.Build());
            await _hosts[i].StartAsync(token);
        }

        await Wait.UntilAsync(() => _hosts.TrueForAll(static host => MembersOf(host).Count(static member => member.ShareOfSlots > 0) == 2));

        return [.. _hosts.Select(static host => host.Services.GetRequiredService<HybridCache>())];
    }

    private static IEnumerable<ClusterMember> MembersOf(IHost host) => host.Services.GetRequiredService<DistCacheCluster>().View.Members;

    /// <summary>Most factories take a context, and many change the expiration or the flags for writing.</summary>
    private sealed class ContextSequence(int seed, ManualTime time) : CallSequence(seed, time)
    {
        protected override ValueTask<T> AskAsync<T>(
            string key,
            Func<CancellationToken, ValueTask<T>> factory,
            HybridCacheEntryOptions? options,
            ref HybridCacheEntryFlags flags,
            CancellationToken token
        )
        {
            const HybridCacheEntryFlags Writes = DisableLocalCacheWrite | DisableDistributedCacheWrite;
            var (kind, minutes, writes) = (Random.Next(4), Random.Next(1, 10), (HybridCacheEntryFlags)Random.Next(16) & Writes);
            if (kind == 0)
            {
                return base.AskAsync(key, factory, options, ref flags, token);
            }

            // A call that was not to use the cluster at all stays out of it: see docs/guides/hybrid-cache.md.
            var revised = flags = kind == 3 && !flags.HasFlag(DisableDistributedCache) ? (flags & ~Writes) | writes : flags;
            return Cache.GetOrCreateAsync(
                key,
                (context, token) =>
                {
                    if (kind > 1)
                    {
                        (context.Expiration, context.Flags) = (TimeSpan.FromMinutes(minutes), revised);
                    }

                    return factory(token);
                },
                options,
                TagsOf(key),
                token
            );
        }
    }
}
