using System.Data;
using DistCache.Protocol;
using DistCache.Simulation.Replication;
using static System.TimeSpan;
using static DistCache.Simulation.Application.Shop;

namespace DistCache.Simulation.Application;

/// <summary>The extension methods of <c>HybridCache</c> on three servers and a client, with 1 ms each way.</summary>
[Category("Slow")]
public sealed class HybridExtensionScenarios
{
    private static readonly int[] Page = [.. Enumerable.Range(0, 100)];

    [Test]
    public void Batch_OfCachedObjects_TakesAtMostTwoRoundTrips([Values(1, Client)] int node, [Values(10, 2_000)] int length)
    {
        using var shop = new Shop { Row = new string('x', length) };
        shop.Await(shop.ManyAsync(0, Page));

        Assert.That(shop.Await(shop.ManyAsync(node, Page), 4 * OneWay), Is.EqualTo(shop.Current(Page)));
        Assert.That(shop.Loads, Has.Count.EqualTo(1));
    }

    [Test]
    public void Batches_OfAllNodesAtOnce_LoadEachObjectOnce([Values] bool hasJitter)
    {
        using var shop = new Shop();
        shop.Network.Default = hasJitter ? Link.Good : shop.Network.Default;

        var results = shop.Await(Task.WhenAll(Servers.Append(Client).Select(node => shop.ManyAsync(node, Page))));

        Assert.That(results, Is.All.EqualTo(shop.Current(Page)));
        Assert.That(shop.LoadedIds, Is.EqualTo(Page));
        Assert.That(shop.Loads.Select(static load => load.Node), Is.Unique);
    }

    [Test]
    public void Batches_InOppositeOrder_DoNotDeadlock([Values(0, 1, Client)] int other, [Values(129, 600)] int count)
    {
        using var shop = new Shop();
        int[] ids = [.. Enumerable.Range(0, count)];

        var results = shop.Await(Task.WhenAll(shop.ManyAsync(0, ids), shop.ManyAsync(other, ids.OrderDescending())));

        Assert.That(results, Is.All.EqualTo(shop.Current(ids)));
        Assert.That(shop.LoadedIds, Is.EqualTo(ids));
        Assert.That(shop.Loads.Select(static load => load.Ids.Length), Is.All.InRange(1, 128));
    }

    [Test]
    public void SingleCall_DuringABatch_RunsItsFactoryOnlyForAnOmittedId([Values(0, 1, Client)] int node)
    {
        using var shop = new Shop { Omitted = 7 };
        var batch = shop.UntilLoading(shop.ManyAsync(0, Page));

        Assert.That(shop.Await(Task.WhenAll(shop.OneAsync(node, 6), shop.OneAsync(node, 7))), Is.EqualTo(shop.Current([6, 7])));
        Assert.That(shop.Await(batch), Is.EqualTo(shop.Current(Page.Except([7]))));
        Assert.That(shop.LoadedIds, Is.EqualTo(Page.Append(7).Order()));
    }

    [Test]
    public void Batch_DuringASingleCall_LoadsTheOtherIdsBeforeItWaits([Values(0, 1, Client)] int node)
    {
        using var shop = new Shop();
        var single = shop.UntilLoading(shop.OneAsync(0, 7));
        var batch = shop.UntilLoading(shop.ManyAsync(node, Page), loads: 2);

        Assert.That(single.IsCompleted, Is.False);
        Assert.That(shop.Await(batch), Is.EqualTo(shop.Current(Page)));
        Assert.That(shop.LoadedIds, Is.EqualTo(Page));
    }

    [Test]
    public void Batch_WhoseFactoryThrows_ReleasesEveryClaim([Values(0, Client)] int node, [Values(1, 2, 3)] int failingLoad)
    {
        using var shop = new Shop { FailingLoad = failingLoad };
        var ids = Enumerable.Range(0, 300);

        Assert.Throws<DataException>(() => shop.Await(shop.ManyAsync(node, ids)));
        Assert.That(shop.Await(shop.ManyAsync(1, ids)), Is.EqualTo(shop.Current(ids)));
        Assert.That(shop.Loads.Count(load => load.Node == node), Is.EqualTo(failingLoad));
    }

    [Test]
    public void Batch_ThatIsCancelledAtAnyMoment_ReleasesEveryClaim([Values(0, 1)] int other, [Values] bool isOtherWaiting)
    {
        using var shop = new Shop { LoadTime = 4 * OneWay };
        for (var moment = 0; moment < 30; moment++)
        {
            using var cancellation = new CancellationTokenSource();
            var ids = Enumerable.Range(moment * 140, 140);
            var batch = shop.ManyAsync(0, ids, cancellation.Token);
            var waiting = isOtherWaiting ? shop.ManyAsync(other, ids) : null;
            shop.Simulation.Run(moment * OneWay);

            cancellation.Cancel();

            Assert.That(shop.Await(waiting ?? shop.ManyAsync(other, ids)), Is.EqualTo(shop.Current(ids)));
            Assert.That(batch.Status, Is.AnyOf(TaskStatus.Canceled, TaskStatus.RanToCompletion));
        }
    }

    [Test]
    public void Batch_WhoseFactoryHangs_EndsAndReleasesEveryClaim([Values] bool hasTimeout)
    {
        using var shop = new Shop(options => options.FactoryTimeout = hasTimeout ? 2 * Query : null) { LoadTime = FromHours(1) };
        using var cancellation = new CancellationTokenSource();
        var batch = shop.UntilLoading(shop.ManyAsync(0, Page, cancellation.Token));
        shop.LoadTime = Query;
        if (!hasTimeout)
        {
            cancellation.Cancel();
        }

        Assert.Catch(hasTimeout ? typeof(TimeoutException) : typeof(OperationCanceledException), () => shop.Await(batch));
        Assert.That(shop.Await(shop.ManyAsync(1, Page)), Is.EqualTo(shop.Current(Page)));
        Assert.That(shop.Loads[0].Token.IsCancellationRequested);
    }

    [Test]
    public void Batch_WithAKeyThatQueuesBehindARun_GivesEachRunItsWholeTimeout()
    {
        using var shop = new Shop(static options => options.FactoryTimeout = FromSeconds(1)) { Omitted = 7 };
        shop.UntilLoading(shop.ManyAsync(0, [7]));
        shop.LoadTime = FromMilliseconds(700);

        Assert.That(shop.Await(shop.ManyAsync(1, [6, 7]), FromSeconds(2)), Is.EqualTo(shop.Current([6])));
        Assert.That(shop.Loads, Has.Count.EqualTo(3));
    }

    [Test]
    public void Removal_DuringABatchFactory_WinsForItsObjectOnly([Values] bool isByTag, [Values(0, 2)] int reader)
    {
        using var shop = new Shop();
        var batch = shop.UntilLoading(shop.ManyAsync(0, Page));

        shop.Await(shop.UpdateAsync(1, 7, isByTag));

        Assert.That(batch.IsCompleted, Is.False);
        shop.Await(batch);
        Assert.That(shop.Await(shop.ManyAsync(reader, [6, 7])), Is.EqualTo(["6 old", "7 new"]));
    }

    [Test]
    public void Removal_OfATagThatTheFactoryAddsLater_Wins(
        [Values(0, 2)] int reader,
        [Values] bool readsDuringFactory,
        [Values] bool isCached
    )
    {
        using var shop = new Shop();
        var first = shop.UntilLoading(shop.WithContextAsync(0, 7, context =>
            {
                context.Tags.Add("tag7");
                if (!isCached)
                {
                    context.DoNotCache();
                }
            }));

        shop.Await(shop.UpdateAsync(1, 7, isByTag: true));

        Assert.That(first.IsCompleted, Is.False);
        shop.Simulation.Run(readsDuringFactory ? Zero : Promptly);
        Assert.That(shop.Await(shop.OneAsync(reader, 7)), Is.EqualTo("7 new"));
    }

    [Test]
    public void Batches_WhenTheLoadingNodeCrashes_TakeOverInFewFactoryCalls([Values(0, Client)] int loader, [Values] bool isMachineOff)
    {
        using var shop = new Shop();
        _ = shop.UntilLoading(shop.ManyAsync(loader, Page));
        var waiting = Task.WhenAll(shop.ManyAsync(1, Page), shop.ManyAsync(2, Page));
        shop.Simulation.Run(Query / 5);

        shop.Simulation.Nodes[loader].Crash(isMachineOff);

        Assert.That(shop.Await(waiting, 0.6 * new HybridOptions().MaximumWait), Is.All.EqualTo(shop.Current(Page)));
        Assert.That(shop.Loads, Has.Count.AtMost(10));
    }

    [Test]
    public void HotKey_ThatIsNeverCached_StarvesNoCaller([Values] bool isBatch, [Values(1, 30)] int callersPerNode)
    {
        using var shop = new Shop { Omitted = 7 };
        var end = shop.Simulation.Elapsed + FromSeconds(12);

        var callers = Servers.Append(Client).SelectMany(node => Enumerable.Repeat(node, callersPerNode)).Select(LongestCallAsync);

        Assert.That(shop.Await(Task.WhenAll(callers), FromMinutes(1)).Max(), Is.LessThan(Promptly));

        async Task<TimeSpan> LongestCallAsync(int node)
        {
            var longest = Zero;
            for (var began = shop.Simulation.Elapsed; began < end; began = shop.Simulation.Elapsed)
            {
                await (
                    isBatch ? (Task)shop.ManyAsync(node, [6, 7]) : shop.WithContextAsync(node, 7, static context => context.DoNotCache())
                );
                longest = FromTicks(Math.Max(longest.Ticks, (shop.Simulation.Elapsed - began).Ticks));
            }

            return longest;
        }
    }

    [Test]
    public void Batch_WithRefreshAhead_ReturnsTheOldObjectsAndReloadsThemTogether([Values(0, 1, Client)] int node)
    {
        using var shop = new Shop(static options => (options.RefreshAhead, options.Expiration) = (true, FromSeconds(20)));
        var old = shop.Await(shop.ManyAsync(0, Page));
        shop.Simulation.Run(FromSeconds(17));
        shop.Row = "new";

        Assert.That(shop.Await(shop.ManyAsync(node, Page), Query / 2), Is.EqualTo(old));
        shop.Simulation.Run(Promptly);

        Assert.That(shop.Await(shop.ManyAsync(2, Page)), Is.EqualTo(shop.Current(Page)));
        Assert.That(shop.Loads, Has.Count.EqualTo(2));
    }

    [Test]
    public void Batch_OfLargeObjectsOnASlowLink_LoadsThemOnce(
        [Values(0, Client)] int node,
        [Values(50_000, 200_000)] int length,
        [Values] bool isStoringSlow
    )
    {
        using var shop = new Shop { Row = new string('x', length) };
        shop.Network.BytesPerSecond = isStoringSlow ? 1_000_000 : null;
        shop.Await(shop.ManyAsync(node, Page), FromMinutes(1));
        shop.Network.BytesPerSecond = isStoringSlow ? null : 1_000_000;

        Assert.That(shop.Await(shop.ManyAsync(node == Client ? 0 : Client, Page), FromMinutes(1)), Is.EqualTo(shop.Current(Page)));
        Assert.That(shop.LoadedIds, Is.EqualTo(Page));
    }

    [Test]
    public void TryGet_OfMissingClaimedAndAgingObjects_NeitherWritesNorWaits([Values(0, 1, Client)] int node)
    {
        using var shop = new Shop(static options => (options.RefreshAhead, options.Expiration) = (true, FromSeconds(20)));
        shop.Await(shop.OneAsync(0, 0));
        shop.Simulation.Run(FromSeconds(17));
        _ = shop.UntilLoading(shop.OneAsync(0, 1), loads: 2);
        var writes = 0;
        shop.Network.Sent = (_, message) =>
            writes += message is StampedRequest { Request: WriteRequest or ReplicateRequest or AtomicRequest or AtomicCopyRequest } ? 1 : 0;

        var results = shop.Await(Task.WhenAll(Page[..3].Select(id => shop.TryGetAsync(node, id))), 4 * OneWay);
        shop.Simulation.Run(Query / 5);

        Assert.That(results, Is.EqualTo(new (bool, string?)[] { (true, "0 old"), (false, null), (false, null) }));
        Assert.That(writes, Is.Zero);
    }

    [Test]
    public void Batch_OfLargeObjectsBesideAPausedServer_WaitsForNoTimeoutAndLoadsNothingAgain(
        [Values(1, Client)] int node,
        [Values(5_000, 50_000)] int length
    )
    {
        using var shop = new Shop { Row = new string('x', length) };
        shop.Await(shop.ManyAsync(0, Page));
        shop.Simulation.Nodes[2].Pause();

        shop.Await(shop.ManyAsync(node, Page), new ReplicationOptions().Timeouts.PrimaryReply / 2);

        Assert.That(shop.LoadedIds, Is.EqualTo(Page));
    }

    [Test]
    public void TryGet_WhenNoOwnerAnswers_Throws()
    {
        using var shop = new Shop();
        shop.Await(shop.OneAsync(0, 7));
        shop.Network.Default = Link.Cut;

        Assert.Throws<DistCacheUnavailableException>(() => shop.Await(shop.TryGetAsync(Client, 7), FromSeconds(10)));
    }
}
