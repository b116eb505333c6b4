using System.Data;
using static System.TimeSpan;
using static DistCache.Simulation.Application.Shop;

namespace DistCache.Simulation.Application;

/// <summary>What the model of <c>HybridCache</c> cannot show, because it needs concurrent calls or a look at the network.</summary>
[Category("Slow")]
public sealed class HybridOptionScenarios
{
    [Test]
    public void Callers_ThatJoinABatchWithAnInvalidId_ShareOneNewRunForEachKey([Values(0, Client)] int node)
    {
        using var shop = new Shop();
        var invalid = shop.UntilLoading(shop.ManyAsync(node, [1, 2, InvalidId]));
        var batches = Task.WhenAll(Enumerable.Range(0, 5).Select(_ => shop.ManyAsync(node, [1, 2])));
        var singles = Task.WhenAll(Enumerable.Range(0, 5).Select(_ => shop.OneAsync(node, 2)));

        Assert.Throws<DataException>(() => shop.Await(invalid));
        Assert.That(shop.Await(batches), Is.All.EqualTo(shop.Current([1, 2])));
        Assert.That(shop.Await(singles), Is.All.EqualTo("2 old"));
        Assert.That(shop.LoadedIds, Is.EqualTo([InvalidId, 1, 1, 2, 2]));
    }

    [TestCase(true, true, 2)]
    [TestCase(true, false, 2)]
    [TestCase(false, true, 1)]
    [TestCase(false, false, 1)]
    public void Callers_ThatJoinAFailingFactory_RetryOnlyABatchAndOnlyOnce(bool isFirstABatch, bool areOthersBatches, int runs)
    {
        using var shop = new Shop();
        Task[] calls = [CallAsync(isFirstABatch)];
        shop.Simulation.Run(Query / 2);
        calls = [.. calls, .. Enumerable.Range(0, 10).Select(_ => CallAsync(areOthersBatches))];
        shop.Simulation.Run(Promptly);

        Assert.That(calls.Select(static call => call.Exception?.InnerException), Is.All.TypeOf<DataException>());
        Assert.That(shop.Loads, Has.Count.EqualTo(runs));

        Task CallAsync(bool isBatch) => isBatch ? shop.ManyAsync(0, [InvalidId]) : shop.OneAsync(0, InvalidId);
    }

    [Test]
    public void L1Hits_RenewASlidingExpirationEverywhere_WithoutWaiting([Values(0, 1, 2, Client)] int node, [Values(1, 12)] int window)
    {
        using var shop = new Shop();
        shop.Await(shop.WithContextAsync(0, 7, context => context.SlidingExpiration = FromSeconds(window)));
        for (var i = 0; i < 10; i++)
        {
            shop.Await(shop.OneAsync(node, 7));
            shop.Simulation.Run(10 * OneWay);
        }

        // L1 reads its entry again after 10 s.
        for (var i = 0; i < 20; i++)
        {
            shop.Simulation.Run(FromMilliseconds(300));
            Assert.That(shop.OneAsync(node, 7).IsCompleted, Is.True);
        }

        shop.Simulation.Run(FromSeconds(0.9 * window));
        Assert.That(shop.Await(shop.TryGetAsync((node + 1) % Client, 7)).Found, Is.True);
        shop.Simulation.Run(FromSeconds(1.1 * window));
        Assert.That(shop.Await(shop.TryGetAsync(node, 7)).Found, Is.False);
    }

    [Test]
    public void Caller_ThatJoinsAFailingRefreshAfterTheExpiration_GetsTheOldObjectOnlyWithStaleIfError([Values(0, 60)] int stale)
    {
        using var shop = new Shop(options =>
            (options.RefreshAhead, options.Expiration, options.StaleIfError) = (true, FromSeconds(10), FromSeconds(stale))
        )
        {
            FailingLoad = 2,
        };
        shop.Await(shop.OneAsync(0, 7));
        shop.Simulation.Run(FromSeconds(9));
        shop.LoadTime = FromSeconds(2);
        shop.Await(shop.OneAsync(0, 7));
        shop.Simulation.Run(FromSeconds(1.5));

        var late = shop.OneAsync(0, 7);
        shop.Simulation.Run(Promptly);

        Assert.That(late.Status, Is.EqualTo(stale > 0 ? TaskStatus.RanToCompletion : TaskStatus.Faulted));
        Assert.That(shop.Loads, Has.Count.EqualTo(2));
    }

    [Test]
    public void Claim_OfANodeThatCrashes_DoesNotProlongTheFallback()
    {
        using var shop = new Shop(static options => (options.Expiration, options.StaleIfError) = (FromSeconds(10), FromSeconds(2)))
        {
            FailingLoad = 3,
        };
        shop.Await(shop.OneAsync(0, 7));
        shop.Simulation.Run(FromSeconds(11));
        _ = shop.UntilLoading(shop.OneAsync(Client, 7), loads: 2);
        shop.Simulation.Nodes[Client].Crash();
        shop.Simulation.Run(FromSeconds(6));

        Assert.Throws<DataException>(() => shop.Await(shop.OneAsync(0, 7)));
    }

    [Test]
    public void Failure_OnANodeWithoutStaleIfError_LeavesTheFallbackToTheOthers()
    {
        using var shop = new Shop(static options => (options.Expiration, options.StaleIfError) = (FromSeconds(10), FromHours(1)));
        shop.OptionsOf(1).StaleIfError = Zero;
        shop.Await(shop.OneAsync(0, 7));
        shop.IsDown = true;
        shop.Simulation.Run(FromSeconds(11));
        _ = shop.OneAsync(1, 7);
        shop.Simulation.Run(FromSeconds(11));

        Assert.That(shop.Await(shop.OneAsync(0, 7)), Is.EqualTo("7 old"));
    }

    [Test]
    public void Removal_ThatFailsAfterItsCallerWasCancelled_IsLogged()
    {
        using var shop = new Shop();
        Array.ForEach(Servers, server => shop.Simulation.Nodes[server].Crash());

        Assert.That(shop.CacheOf(Client).RemoveAsync("key", new CancellationToken(canceled: true)).IsCanceled, Is.True);
        shop.Simulation.RunUntil(() => $"{shop.Simulation.Trace}".Contains("removal failed after"), FromSeconds(10), "it warns");
    }

    [Test]
    public void FinalFailure_ReachesTheCallersThatWaitOnAnyNode([Values(0, 1, Client)] int waiter, [Values] bool timesOut)
    {
        using var shop = new Shop(static options =>
            (options.Expiration, options.StaleIfError, options.FactoryTimeout) = (FromSeconds(10), FromHours(1), 2 * Query)
        );
        shop.Await(shop.OneAsync(0, 0));
        shop.Simulation.Run(FromSeconds(11));
        shop.LoadTime = timesOut ? 3 * Query : Query;
        shop.IsDown = true;

        var final = shop.UntilLoading(shop.WithContextAsync(0, 0, static _ => { }, static context => context.DoNotServeStale()), loads: 2);
        var waiting = shop.OneAsync(waiter, 0);
        shop.Simulation.Run(Promptly);

        Assert.That((final.IsFaulted, waiting.IsFaulted), Is.EqualTo((true, true)));
    }
}
