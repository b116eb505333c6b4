using System.Diagnostics;
using DistCache.Protocol;
using DistCache.Simulation.Commits;
using DistCache.Simulation.Replication;
using Entry = System.Collections.Generic.KeyValuePair<string, System.ReadOnlyMemory<byte>>;

namespace DistCache.Simulation.Caches;

/// <summary>A batch call has the result of a loop of single calls.</summary>
public sealed class BatchScenarios
{
    private const int SlowBytesPerSecond = 1_000_000;

    private static readonly string[] Keys = [.. Enumerable.Range(0, 150).Select(static number => $"k{number}")];

    [Test]
    [Category("Slow")]
    public void SetManyAndRemoveMany_OnASlowLink_WriteAllKeys([Values(50_000, 200_000)] int length, [Values(0, 1)] int clients)
    {
        using var cluster = Form(clients, out var cache);
        cluster.Members.Network.BytesPerSecond = SlowBytesPerSecond;

        Await(cluster, cache.SetManyAsync(Keys.Select(key => new Entry(key, new byte[length]))).AsTask());
        Assert.That(Keys.Select(key => LengthOf(cluster, cache, key)), Is.All.EqualTo(length));

        Await(cluster, cache.RemoveManyAsync(Keys).AsTask());
        Assert.That(Keys.Select(key => LengthOf(cluster, cache, key)), Is.All.Null);
    }

    [Test]
    [Category("Slow")]
    public void GetMany_OnASlowLink_ReadsAllKeys(
        [Values(2_000, 50_000, 200_000)] int length,
        [Values(0, 1)] int clients,
        [Values(2, 3)] int servers
    )
    {
        using var cluster = Form(clients, out var cache, servers);
        Await(cluster, cache.SetManyAsync(Keys.Select(key => new Entry(key, new byte[length]))).AsTask());
        cluster.Members.Network.BytesPerSecond = SlowBytesPerSecond;

        var found = Await(cluster, cache.GetManyAsync([.. Keys, "absent", Keys[0]]).AsTask()).Result;

        Assert.That(found.Values.Select(static item => item.Value.Length), Is.EqualTo(Keys.Select(_ => length)));
    }

    [Test]
    public void GetMany_OnASlowLinkAfterAShortPause_FetchesEachValueOnce()
    {
        const int Length = 200_000;
        using var cluster = Form(clients: 1, out var cache, servers: 3);
        var keys = Keys[..20];
        Await(cluster, cache.SetManyAsync(keys.Select(static key => new Entry(key, new byte[Length]))).AsTask());
        cluster.Members.Network.BytesPerSecond = SlowBytesPerSecond;
        var fetches = 0;
        cluster.Members.Network.Sent = (_, message) => fetches += message is StampedReply { Bytes: >= Length } ? 1 : 0;
        cluster.Servers[2].Pause();

        var call = cache.GetManyAsync(keys).AsTask();
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(50));
        cluster.Servers[2].Resume();

        Assert.That((Await(cluster, call).Result.Count, fetches), Is.EqualTo((keys.Length, keys.Length)));
    }

    [Test]
    [Category("Slow")]
    public void GetMany_BesideAPausedServer_WaitsForNoTimeout([Values(5_000, 50_000, 200_000)] int length, [Values(0, 1)] int clients)
    {
        using var cluster = Form(clients, out var cache, servers: 3);
        Await(cluster, cache.SetManyAsync(Keys.Select(key => new Entry(key, new byte[length]))).AsTask());
        cluster.Servers[2].Pause();
        var began = cluster.Simulation.Elapsed;

        var found = Await(cluster, cache.GetManyAsync(Keys).AsTask()).Result;

        Assert.That(found.Values.Select(static item => item.Value.Length), Is.EqualTo(Keys.Select(_ => length)));
        Assert.That(cluster.Simulation.Elapsed - began, Is.LessThan(new ReplicationOptions().Timeouts.PrimaryReply / 2));
    }

    /// <summary>Slow replies raise the hedge delay, for which each read of the paused server keeps its room.</summary>
    [Test]
    public void GetMany_OfMediumValuesBesideAPausedServer_WaitsForFewHedges()
    {
        using var cluster = Form(clients: 1, out var cache, servers: 3);
        string[] keys = [.. Enumerable.Range(0, 300).Select(static number => $"k{number}")];
        Await(cluster, cache.SetManyAsync(keys.Select(static key => new Entry(key, new byte[30_000]))).AsTask());
        cluster.Members.Network.Default = new Link(TimeSpan.FromMilliseconds(8), TimeSpan.FromMilliseconds(9));
        Await(cluster, cache.GetManyAsync(keys.Select(static key => $"absent {key}")).AsTask());
        cluster.Servers[2].Pause();
        var began = cluster.Simulation.Elapsed;

        var found = Await(cluster, cache.GetManyAsync(keys).AsTask()).Result;

        Assert.That(found, Has.Count.EqualTo(keys.Length));
        Assert.That(cluster.Simulation.Elapsed - began, Is.LessThan(new ReplicationOptions().Timeouts.PrimaryReply));
    }

    /// <summary>The call ends before the server is declared dead, after which an import would fill the link.</summary>
    [Test]
    public void GetMany_BesideAPausedServerOnASlowLink_ReadsAllKeys([Values(50_000, 200_000)] int length, [Values(0, 1)] int clients)
    {
        using var cluster = Form(clients, out var cache, servers: 3);
        var keys = Keys[..(4 * SlowBytesPerSecond / length)];
        Await(cluster, cache.SetManyAsync(keys.Select(key => new Entry(key, new byte[length]))).AsTask());
        cluster.Members.Network.BytesPerSecond = SlowBytesPerSecond;
        cluster.Servers[2].Pause();

        var found = Await(cluster, cache.GetManyAsync(keys).AsTask()).Result;

        Assert.That(found.Values.Select(static item => item.Value.Length), Is.EqualTo(keys.Select(_ => length)));
    }

    [Test]
    public void GetMany_OfAFewValues_AsksOnceForEach()
    {
        using var cluster = Form(clients: 1, out var cache);
        Await(cluster, cache.SetManyAsync(Keys[..10].Select(static key => new Entry(key, new byte[20_000]))).AsTask());
        var reads = 0;
        cluster.Members.Network.Sent = (_, message) => reads += message is StampedRequest { Request: ReadRequest } ? 1 : 0;

        var found = Await(cluster, cache.GetManyAsync(Keys[..10]).AsTask()).Result;

        Assert.That((found.Count, reads), Is.EqualTo((10, 10)));
    }

    /// <summary>The owners' clocks are ahead, so writes are retried under new versions, in any order.</summary>
    [Test]
    public void SetMany_WithDuplicateKeys_StoresTheLastValue([Values(10, 100_000)] int firstLength)
    {
        using var cluster = Form(clients: 1, out var cache);
        cluster.Members.Network.BytesPerSecond = 100 * SlowBytesPerSecond;
        cluster.Servers[0].ClockError = TimeSpan.FromMinutes(1);
        var keys = Keys[..20];
        var server = CacheCluster.CacheOf(cluster.Servers[0]).Caches.Items;
        Await(cluster, server.SetManyAsync(keys.Select(static key => new Entry(key, new byte[3]))).AsTask());

        var entries = keys.SelectMany(key => new Entry[] { new(key, new byte[firstLength]), new(key, new byte[1]) });
        Await(cluster, cache.SetManyAsync(entries).AsTask());

        Assert.That(keys.Select(key => LengthOf(cluster, cache, key)), Is.All.EqualTo(1));
    }

    [Test]
    public void SetMany_ThatIsNotAwaited_PrecedesLaterCalls([Values("a", "b")] string firstKey, [Values(0, 1)] int clients)
    {
        using var cluster = Form(clients, out var cache);
        var value = new byte[200_000];

        var batch = cache.SetManyAsync([new(firstKey, value), new("b", value), new("c", value)]).AsTask();
        var (removal, read) = (cache.RemoveManyAsync(["b"]).AsTask(), cache.GetAsync("c").AsTask());
        Await(cluster, Task.WhenAll(batch, removal, read));

        Assert.That(LengthOf(cluster, cache, "b"), Is.Null);
        Assert.That(read.Result?.Value.Length, Is.EqualTo(value.Length));
    }

    [Test]
    public void SetMany_WhoseEnumeratorWaitsForAnEarlierEntry_Ends()
    {
        using var cluster = Form(clients: 1, out var cache);

        Await(cluster, cache.SetManyAsync(Produce()).AsTask());

        Assert.That(LengthOf(cluster, cache, "c"), Is.EqualTo(200_001));

        IEnumerable<Entry> Produce()
        {
            yield return new("a", new byte[200_000]);
            yield return new("b", new byte[200_001]);
            yield return new("c", new byte[LengthOf(cluster, cache, "b") ?? 0]);
        }
    }

    [Test]
    public void SetMany_BesideABatchInReverseOrder_LetsTheLaterCallWin([Values] bool isFirstCancelled)
    {
        using var cluster = Form(clients: 1, out var cache);
        using var cancellation = new CancellationTokenSource();
        var keys = Keys[..10];

        var first = cache.SetManyAsync(keys.Select(static key => new Entry(key, new byte[200_000])), null, cancellation.Token).AsTask();
        var second = cache.SetManyAsync(keys.OrderDescending().Select(static key => new Entry(key, new byte[200_001]))).AsTask();
        if (isFirstCancelled)
        {
            cancellation.Cancel();
        }

        Await(cluster, second);

        Assert.That(keys.Select(key => LengthOf(cluster, cache, key)), Is.All.EqualTo(200_001));
        Assert.That(first.Status, Is.EqualTo(isFirstCancelled ? TaskStatus.Canceled : TaskStatus.RanToCompletion));
    }

    [Test]
    public void SetMany_WhoseLargeWritesTimeOut_WaitsForFewTimeoutsAndWritesTheOtherKeys()
    {
        using var cluster = Form(clients: 1, out var cache);
        cluster.Members.Network.Loses = static message => message is StampedRequest { Request.Channel: PeerChannel.Bulk };

        var batch = cache
            .SetManyAsync([.. Keys[..50].Select(static key => new Entry(key, new byte[200_000])), new("small", new byte[1])])
            .AsTask();
        cluster.Simulation.RunUntil(() => batch.IsCompleted, TimeSpan.FromSeconds(25), "the call ends");

        Assert.That(((DistCacheUnavailableException)batch.Exception!.InnerException!).WrittenKeys, Is.EqualTo(["small"]));
    }

    [Test]
    public void GetMany_OfManyMediumValues_AsksAboutOnceForEach()
    {
        using var cluster = Form(clients: 1, out var cache);
        Entry[] entries =
        [
            .. Enumerable.Range(0, 1_000).Select(static number => new Entry($"k{number}", new byte[(4 + (number % 13)) << 10])),
        ];
        Await(cluster, cache.SetManyAsync(entries).AsTask());
        var reads = 0;
        cluster.Members.Network.Sent = (_, message) => reads += message is StampedRequest { Request: ReadRequest } ? 1 : 0;

        var found = Await(cluster, cache.GetManyAsync(entries.Select(static entry => entry.Key)).AsTask()).Result;

        Assert.That(found, Has.Count.EqualTo(1_000));
        Assert.That(reads, Is.LessThan(1_150));
    }

    [Test]
    [NonParallelizable]
    public void GetMany_OfAValueThatIsReadTwice_TracesBothReadsAndOneHit()
    {
        using var cluster = Form(clients: 1, out var cache);
        Await(cluster, cache.SetManyAsync([new("a", new byte[300_000])]).AsTask());
        var (results, thread) = (new List<object?>(), Thread.CurrentThread);
        using var listener = new ActivityListener
        {
            ShouldListenTo = static source => source.Name == "DistCache",
            Sample = (ref _) => Thread.CurrentThread == thread ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = activity => results.Add(activity.GetTagItem("distcache.result")),
        };
        ActivitySource.AddActivityListener(listener);
        using var request = new Activity("request").Start();

        Await(cluster, cache.GetManyAsync(["a"]).AsTask());

        Assert.That(results, Is.EqualTo(["ok", "hit"]));
    }

    [Test]
    public void RedisMset_OnASlowLink_WritesAllKeys()
    {
        using var port = new PortCluster(new CacheCluster(2, sizeLimit: 64 << 20));
        port.Cluster.Members.Network.BytesPerSecond = SlowBytesPerSecond;

        Assert.That(port.Ask("MSET" + string.Concat(Keys.Select(static key => $" {key} {new string('v', 50_000)}"))), Is.EqualTo("OK"));
        Assert.That(port.Ask("EXISTS " + string.Join(' ', Keys)), Is.EqualTo($"{Keys.Length}"));
    }

    private static CacheCluster Form(int clients, out IDistCache cache, int servers = 2)
    {
        var cluster = new CacheCluster(servers, sizeLimit: 64 << 20, clients: clients).Form();
        cache = CacheCluster.CacheOf(clients > 0 ? cluster.Clients[0] : cluster.Servers[0]).Caches.Items;
        return cluster;
    }

    private static int? LengthOf(CacheCluster cluster, IDistCache cache, string key) =>
        Await(cluster, cache.GetAsync(key).AsTask()).Result?.Value.Length;

    private static T Await<T>(CacheCluster cluster, T call)
        where T : Task
    {
        cluster.Simulation.RunUntil(() => call.IsCompleted, TimeSpan.FromMinutes(2), "the call ends");
        call.GetAwaiter().GetResult();
        return call;
    }
}
