using System.Collections.Concurrent;
using System.Text;
using DistCache.Tests.Membership;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>
/// Messages and changed keys between whole nodes. On a busy machine any of them may count as missed, which is allowed: so these tests repeat until they have heard what
/// they wait for.
/// </summary>
[CancelAfter(Patience.Milliseconds)]
internal sealed class MessageClusterTests
{
    private const int LargestMessage = 64 << 20;

    private readonly List<IHost> _hosts = [];

    [SetUp]
    public async Task SetUp()
    {
        using var limit = new CancellationTokenSource(Patience.Time);
        for (var i = 0; i < 2; i++)
        {
            var host = NodeRegistration.BuildHost(_hosts.Count == 0 ? null : _hosts[0].Services.Address(), new LineLogger());
            _hosts.Add(host);
            await host.StartAsync(limit.Token);
        }

        await NodeRegistration.WaitAsync(() => _hosts.TrueForAll(static host => host.Services.View().Members.Length == 2), limit.Token);
    }

    [TearDown]
    public async Task TearDown()
    {
        foreach (var host in _hosts)
        {
            using var limit = new CancellationTokenSource(Patience.Time);
            await host.StopAsync(limit.Token);
            host.Dispose();
        }

        _hosts.Clear();
    }

    [Test]
    public async Task Publish_OnEitherNode_ReachesBoth(CancellationToken token)
    {
        var heard = new ConcurrentDictionary<string, bool>();
        using var own = ClusterOf(0)
            .Subscribe("c", message => heard[$"0:{Encoding.UTF8.GetString(message.Span)}"] = true, static () => { });
        using var other = ClusterOf(1)
            .Subscribe("c", message => heard[$"1:{Encoding.UTF8.GetString(message.Span)}"] = true, static () => { });
        using var elsewhere = ClusterOf(1).Subscribe("C", _ => heard["another channel"] = true, static () => { });

        await RepeatAsync(
            async () =>
            {
                await ClusterOf(0).PublishAsync("c", "a"u8.ToArray(), token);
                await ClusterOf(1).PublishAsync("c", "b"u8.ToArray(), token);
            },
            () => heard.Count == 4,
            token
        );

        Assert.That(heard.Keys, Is.EquivalentTo(new[] { "0:a", "0:b", "1:a", "1:b" }));
    }

    [Test]
    [Category("Slow")]
    public async Task Publish_OfTheLargestMessage_Arrives(CancellationToken token)
    {
        var channel = new string('ä', 2_048);
        var message = new byte[LargestMessage + 1];
        Random.Shared.NextBytes(message);
        var arrived = new ConcurrentQueue<bool>();
        using var subscription = ClusterOf(1)
            .Subscribe(
                channel,
                received => arrived.Enqueue(received.Span.SequenceEqual(message.AsSpan(0, LargestMessage))),
                static () => { }
            );

        await RepeatAsync(
            () => ClusterOf(0).PublishAsync(channel, message.AsMemory(0, LargestMessage), token).AsTask(),
            () => !arrived.IsEmpty,
            token
        );

        Assert.That(arrived, Has.All.True);
        Assert.That(
            async () => await ClusterOf(0).PublishAsync(channel, message, token),
            Throws.ArgumentException.With.Message.Contains("67108865")
        );
        Assert.That(
            async () => await ClusterOf(0).PublishAsync(channel + "x", default, token),
            Throws.ArgumentException.With.Message.Contains("4097")
        );
    }

    [Test]
    public async Task Watch_WritesOfEachKindOnTheOtherNode_AreReported(CancellationToken token)
    {
        var changed = new ConcurrentDictionary<string, bool>();
        var missed = 0;
        using var watch = ClusterOf(1).Watch("w:", key => changed[key] = true, () => Interlocked.Increment(ref missed));
        var (plain, items) = (_hosts[0].Services.Cache(), _hosts[0].Services.GetRequiredService<IDistCache>());

        await RepeatAsync(
            async () =>
            {
                await plain.SetAsync("other", [1], token);
                await plain.SetAsync("w:set", [1], token);
                await plain.SetAsync("w:large", new byte[200_000], token);
                await plain.RemoveAsync("w:removed", token);
                await items.IncrementAsync("w:n", cancellationToken: token);
                await (
                    await items.TryLockAsync("w:lock", TimeSpan.FromSeconds(1), cancellationToken: token)
                    ?? throw new InvalidOperationException("It is free.")
                ).DisposeAsync();
            },
            () => changed.Count == 4,
            token
        );
        Assert.That(changed.Keys, Is.EquivalentTo(new[] { "w:set", "w:large", "w:removed", "w:n" }));

        var before = Volatile.Read(ref missed);
        await items.ClearAsync("w:s", token);
        await NodeRegistration.WaitAsync(() => Volatile.Read(ref missed) > before, token);
    }

    [Test]
    public async Task Subscription_ThatEndsTwice_DoesNotEndAnother(CancellationToken token)
    {
        var heard = 0;
        var first = ClusterOf(0).Subscribe("c", static _ => { }, static () => { });
        using var second = ClusterOf(0).Subscribe("c", _ => Interlocked.Increment(ref heard), static () => { });
        first.Dispose();
        first.Dispose();

        await RepeatAsync(() => ClusterOf(1).PublishAsync("c", default, token).AsTask(), () => Volatile.Read(ref heard) > 0, token);
    }

    [Test]
    public async Task Publish_AfterTheNodeHasStopped_ThrowsAndSubscribersHearThatTheyMiss(CancellationToken token)
    {
        var missed = 0;
        using var subscription = ClusterOf(1).Subscribe("c", static _ => { }, () => Interlocked.Increment(ref missed));
        await _hosts[1].StopAsync(token);

        await NodeRegistration.WaitAsync(() => Volatile.Read(ref missed) > 0, token);
        Assert.That(
            async () => await ClusterOf(1).PublishAsync("c", default, token),
            Throws.TypeOf<DistCacheUnavailableException>().With.Message.Contains("stopped")
        );
    }

    /// <summary>Acts again each time that the result does not come within a second.</summary>
    private static async Task RepeatAsync(Func<Task> act, Func<bool> isDone, CancellationToken token)
    {
        while (!isDone())
        {
            await act();
            for (var i = 0; i < 50 && !isDone(); i++)
            {
                await Task.Delay(20, token);
            }
        }
    }

    private DistCacheCluster ClusterOf(int host) => _hosts[host].Services.GetRequiredService<DistCacheCluster>();
}
