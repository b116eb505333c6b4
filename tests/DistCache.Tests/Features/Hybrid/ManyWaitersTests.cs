using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Hybrid;

internal sealed class ManyWaitersTests
{
    [Test]
    public async Task ThousandCallers_OfOneFactory_AllGetItsOutcome([Values] bool fails)
    {
        await using var services = new ServiceCollection().AddDistCache(static _ => { }).AddDistCacheHybridCache().BuildServiceProvider();
        var (cache, outcome) = (services.GetRequiredService<HybridCache>(), new TaskCompletionSource<string>());
        Task<string>[] calls =
        [
            .. Enumerable.Range(0, 1_000).Select(_ => cache.GetOrCreateAsync("key", _ => new ValueTask<string>(outcome.Task)).AsTask()),
        ];

        outcome.SetFromTask(fails ? Task.FromException<string>(new TimeoutException("failed")) : Task.FromResult("made"));
        await Task.WhenAny(Task.WhenAll(calls)).WaitAsync(TestTimeout.Time);

        Assert.That(
            calls.Select(static call => call.Exception?.InnerException?.Message ?? call.Result),
            Is.All.EqualTo(fails ? "failed" : "made")
        );
    }
}
