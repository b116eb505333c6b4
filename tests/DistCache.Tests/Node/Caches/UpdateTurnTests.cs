using DistCache.Protocol;
using DistCache.Tests.Cancellation;
using DistCache.Tests.Replication;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Caches;

/// <summary>Updates of one key on one node take turns.</summary>
[CancelAfter(TestTimeout.Milliseconds)]
internal sealed class UpdateTurnTests
{
    [TestCase(3, 1_000)]
    [TestCase(6, 10_000, Category = "Slow")]
    public async Task Updates_AtTheSameTimeOnAllNodes_AllSucceedWithFewAttempts(int nodes, int updates, CancellationToken token)
    {
        await using var cluster = await TestCluster.StartAsync(nodes, cancellationToken: token);
        var attempts = 0;

        var sums = await Task.WhenAll(
            Enumerable
                .Range(0, updates)
                .Select(i =>
                    Task.Run(async () => await cluster[i % nodes].Services.GetRequiredService<IDistCache>().UpdateAsync<int>("n", AddOne))
                )
        );

        Assert.That(sums.Order(), Is.EqualTo(Enumerable.Range(1, updates)));

        // Each success makes at most one attempt of each other node fail.
        Assert.That(attempts, Is.AtMost(nodes * updates));

        int AddOne(int sum)
        {
            Interlocked.Increment(ref attempts);
            return sum + 1;
        }
    }

    [Test]
    public async Task Update_ThatWaitsBehindABlockedFunction_CanBeCancelledOrGoesOnAfterAWhile(CancellationToken token)
    {
        using var cluster = new InMemoryCluster("a");
        var cache = new InMemoryApplication(cluster.Nodes[0]).Items;
        using var blocked = new SemaphoreSlim(0);
        using var goOn = new ManualResetEventSlim();
        var first = Task.Run(async () => await cache.UpdateAsync<int>("n", Block), token);
        await blocked.WaitAsync(token);
        using var cancellation = new CancellationTokenSource();
        var cancelled = cache.UpdateAsync<int>("n", static sum => sum + 10, cancellationToken: cancellation.Token).AsTask();
        var third = cache.UpdateAsync<int>("n", static sum => sum + 100, cancellationToken: token).AsTask();

        await cancellation.CancelAsync();
        await Assert.ThatAsync(() => cancelled, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(third.IsCompleted, Is.False);

        cluster.Time.Advance(4 * cluster.Options.Timeout);
        Assert.That(await third.WaitAsync(token), Is.EqualTo(100));
        goOn.Set();
        Assert.That(await first, Is.EqualTo(101));

        int Block(int sum)
        {
            blocked.Release();
            goOn.Wait(token);
            return sum + 1;
        }
    }

    /// <summary>A primary that answers pings gets 5 s, so the first update has lost its turn by the time that it fails.</summary>
    [Test]
    public async Task Updates_WhoseFirstGetsNoAnswer_DoNotWaitForEachOthersTimeOuts()
    {
        using var cluster = new InMemoryCluster("a", "b");
        var key = System.Text.Encoding.UTF8.GetString(InMemoryCluster.KeyLedBy(cluster.Nodes[0], cluster.Nodes[1]));
        var cache = new InMemoryApplication(cluster.Nodes[0]).Items;
        var (sent, never) = (0, new TaskCompletionSource());
        cluster.Hold = (_, _, request) => request is AtomicRequest && Interlocked.Increment(ref sent) > 0 ? never.Task : null;
        var updates = Enumerable.Range(0, 20).Select(_ => cache.UpdateAsync<int>(key, static sum => sum + 1).AsTask()).ToArray();
        await Wait.UntilAsync(() => Volatile.Read(ref sent) == 1);

        cluster.Time.Advance(cluster.Options.Timeouts.SlowPeerWait + cluster.Options.Timeout);

        // The clock stands still from here on, so no further update gets a turn because another has stalled.
        await Wait.UntilAsync(() => updates[0].IsCompleted);
        Assert.That(updates[0].Exception?.InnerException, Is.InstanceOf<DistCacheUnavailableException>());
        await Wait.UntilAsync(() => Volatile.Read(ref sent) >= updates.Length);
    }

    [Test]
    public async Task Updates_AfterOneHasFailed_TakeTurnsAgain(CancellationToken token)
    {
        using var cluster = new InMemoryCluster("a", "b");
        var key = System.Text.Encoding.UTF8.GetString(InMemoryCluster.KeyLedBy(cluster.Nodes[0], cluster.Nodes[1]));
        var cache = new InMemoryApplication(cluster.Nodes[0]).Items;
        var (sent, queued, allHaveRead) = (0, new TaskCompletionSource(), new TaskCompletionSource());
        cluster.Hold = (_, _, request) =>
            request is not AtomicRequest ? null
            : Interlocked.Increment(ref sent) is var number && number == 1 ? queued.Task
            : number <= 100 ? allHaveRead.Task
            : Task.Delay(1, token);
        cluster.Replied = reply => reply is AtomicReply && sent == 1 ? new AtomicReply(AtomicOutcome.TooFewMembers, 0) : reply;
        var updates = Enumerable.Range(0, 100).Select(_ => cache.UpdateAsync<int>(key, static sum => sum + 1).AsTask()).ToArray();

        queued.SetResult();
        await Wait.UntilAsync(() => Volatile.Read(ref sent) == 100);
        allHaveRead.SetResult();
        await Task.WhenAll(updates.Skip(1)).WaitAsync(token);

        Assert.That(updates[0].IsFaulted);
        Assert.That(sent, Is.AtMost(200), "each update has lost at most one race");
    }

    [TestCase(0, true)]
    [TestCase(60, false)]
    public async Task Update_ReservesItsRetry_OnlyIfItsFunctionIsQuick(int milliseconds, bool reserves, CancellationToken token)
    {
        using var cluster = new InMemoryCluster("a", "b");
        var key = System.Text.Encoding.UTF8.GetString(InMemoryCluster.KeyLedBy(cluster.Nodes[0], cluster.Nodes[1]));
        CompareAndSetRequest? sent = null;
        cluster.Hold = (_, _, request) =>
        {
            sent = request as CompareAndSetRequest ?? sent;
            return null;
        };

        await new InMemoryApplication(cluster.Nodes[0]).Items.UpdateAsync<int>(key, AddOne, cancellationToken: token);

        Assert.That(sent?.ReservesRetry, Is.EqualTo(reserves));

        int AddOne(int sum)
        {
            cluster.Time.Advance(TimeSpan.FromMilliseconds(milliseconds));
            return sum + 1;
        }
    }

    [Test]
    public async Task Update_InsideTheFunctionOfAnother_DoesNotWaitForIt(CancellationToken token)
    {
        using var cluster = new InMemoryCluster("a");
        var cache = new InMemoryApplication(cluster.Nodes[0]).Items;

        var sum = await Task.Run(async () => await cache.UpdateAsync<int>("n", AddOne), token).WaitAsync(token);

        Assert.That(sum, Is.EqualTo(11));

        int AddOne(int before) =>
            (before == 0 ? cache.UpdateAsync<int>("n", static _ => 10).AsTask().GetAwaiter().GetResult() : before) + 1;
    }
}
