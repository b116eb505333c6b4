using DistCache.Engine;
using DistCache.Entries;
using DistCache.Hosting;
using DistCache.Tests.Membership;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>Copies of another node's entries between whole nodes: wire, store and threads as in production.</summary>
[CancelAfter(TestTimeout.Milliseconds)]
internal sealed class NearClusterTests
{
    private const int WantedHits = 300;

    private TestCluster<IHost> _cluster = null!;

    [TearDown]
    public async Task TearDown() => await (_cluster?.DisposeAsync() ?? default);

    [Test]
    public async Task Reads_OfCopies_ShowEachAcknowledgedWrite(CancellationToken token)
    {
        var (writer, reader) = await StartAsync(token);
        var node = _cluster[1].Services.GetRequiredService<Node>();
        var keys = KeysOfTheWriter();

        // Bounded by the test's timeout: how soon there is a lease depends on the machine.
        for (var value = 0; node.Engine.Memory.NearStore!.Statistics.Hits < WantedHits; value++)
        {
            foreach (var key in keys)
            {
                await writer.SetAsync(key, BitConverter.GetBytes(value), NodeRegistration.Forever, token);
            }

            for (var i = 0; i < 50; i++)
            {
                var found = await reader.GetAsync(keys[i % keys.Length], token);
                Assert.That(BitConverter.ToInt32(found), Is.EqualTo(value));
            }
        }
    }

    [Test]
    public async Task Read_WhoseValueIsWithheld_LeavesNoEmptyCopy(CancellationToken token)
    {
        var (writer, reader) = await StartAsync(token);
        var engine = _cluster[1].Services.GetRequiredService<Node>().Engine;
        var key = KeysOfTheWriter()[0];
        var bytes = NodeRegistration.Bytes(key);
        for (var round = 0; engine.Memory.NearStore!.Statistics.Hits < WantedHits; round++)
        {
            if (round % 50 == 0)
            {
                await writer.SetAsync(key, [1, 2], NodeRegistration.Forever, token);
            }

            var read = engine.Data.Reads.Begin(bytes, Slot.Of(bytes), renew: true, withValue: true);
            read.Request.MaximumValueLength = 1;
            (await engine.Data.Reads.RunAsync(read, token))?.Release();
            Assert.That(await reader.GetAsync(key, token), Has.Length.EqualTo(2));
        }
    }

    [Test]
    public async Task WhatWasMadeFromEntries_WhileTheirTicketsAreCurrent_IsTheLastValue(CancellationToken token)
    {
        var (writer, _) = await StartAsync(token);
        var entries = _cluster[1].Services.GetRequiredService<Node>().Engine.Entries;
        var keys = KeysOfTheWriter();
        var made = new (int Value, EntryTicket Ticket)[keys.Length];
        for (var (value, hits) = (0, 0); hits < WantedHits; value++)
        {
            foreach (var key in keys)
            {
                await writer.SetAsync(key, BitConverter.GetBytes(value), NodeRegistration.Forever, token);
            }

            for (var i = 0; i < 50; i++)
            {
                if (entries.IsCurrent(made[i % keys.Length].Ticket, TimeProvider.System.GetTimestamp()))
                {
                    hits++;
                }
                else
                {
                    var entry = await entries.ReadAsync(NodeRegistration.Bytes(keys[i % keys.Length]), ReadMode.Get, token);
                    made[i % keys.Length] = (BitConverter.ToInt32(entry.Value.Span), entry.Ticket);
                }

                Assert.That(made[i % keys.Length].Value, Is.EqualTo(value));
            }
        }
    }

    [Test]
    public async Task Copies_BeyondTheirSizeLimit_TakeNoMore(CancellationToken token)
    {
        const int Limit = 2 << 20;
        var (writer, reader) = await StartAsync(token, static options => options.Near.SizeLimit = Limit);
        var node = _cluster[1].Services.GetRequiredService<Node>();
        var keys = KeysOfTheWriter(2 * Limit / 4_000);
        await Task.WhenAll(keys.Select(key => writer.SetAsync(key, new byte[4_000], NodeRegistration.Forever, token)));
        while (node.Engine.Memory.NearStore!.Statistics.EvictedForSize == 0)
        {
            Assert.That(await Task.WhenAll(keys.Select(key => reader.GetAsync(key, token))), Has.All.Length.EqualTo(4_000));
            Assert.That(node.Engine.Memory.NearStore!.Statistics.Bytes, Is.LessThanOrEqualTo(Limit));
        }
    }

    /// <summary>Operators take this metric for lost entries, but the owners still have the entry of a dropped copy.</summary>
    [Test]
    [NonParallelizable]
    public async Task Copies_ThatAreEvicted_DoNotCountAsRemovedEntries(CancellationToken token)
    {
        const int Limit = 2 << 20;
        using var removed = Instruments.Collect("distcache.memory.removed");
        var (writer, reader) = await StartAsync(token, static options => options.Near.SizeLimit = Limit);
        var memory = _cluster[1].Services.GetRequiredService<Node>().Engine.Memory;
        var keys = KeysOfTheWriter(2 * Limit / 4_000);
        await Task.WhenAll(keys.Select(key => writer.SetAsync(key, new byte[4_000], NodeRegistration.Forever, token)));
        while (memory.NearStore!.Statistics.EvictedForSize == 0)
        {
            await Task.WhenAll(keys.Select(key => reader.GetAsync(key, token)));
        }

        memory.NearStore.Sweep();
        memory.Store.Sweep();

        Assert.That(removed.Sum("size"), Is.Zero);
    }

    /// <summary>Nothing else ends this copy: the owners do not announce what they evict.</summary>
    [Test]
    public async Task Copy_OfAnEntryThatItsOwnersHaveEvicted_EndsWithItsExpiration(CancellationToken token)
    {
        var (writer, reader) = await StartAsync(token, static options => options.Near.Expiration = TimeSpan.FromMilliseconds(500));
        var nodes = _cluster.Nodes.Select(static node => node.Services.GetRequiredService<Node>()).ToList();
        var key = KeysOfTheWriter()[0];
        await writer.SetAsync(key, [1], NodeRegistration.Forever, token);
        await Wait.UntilAsync(() => reader.Get(key) is not null && nodes[1].Engine.Memory.NearStore!.Statistics.Hits > 0);
        nodes.ForEach(static node => node.Engine.Context.Store.Clear());
        Assert.That(() => reader.Get(key), Is.Null.After(TestTimeout.Milliseconds / 2, 20));
    }

    [TestCase(false, ReadFrom.Primary, "Near.Enabled is false")]
    [TestCase(true, ReadFrom.Majority, "Replication.ReadFrom is Majority")]
    public void Node_ThatIsToKeepNoCopies_HasNoStoreForThem_AndWarnsOfTheirOptions(bool isEnabled, ReadFrom readFrom, string reason)
    {
        var log = new LineLogger();
        using var host = NodeRegistration.BuildHost(seed: null, log, options =>
            (options.Near.Enabled, options.Near.SizeLimit, options.Replication.ReadFrom) = (isEnabled, 4 << 20, readFrom)
        );
        Assert.That(host.Services.GetRequiredService<Node>().Engine.Memory.NearStore?.Statistics, Is.Null);
        Assert.That(log.Lines, Has.One.Contains(reason));
    }

    /// <summary>The names of the nodes are new each time, and so is who leads a key.</summary>
    private string[] KeysOfTheWriter(int count = 4)
    {
        var view = _cluster[0].Services.View();
        var writer = view.Members.Single(static member => member.IsSelf).NodeName;
        return
        [
            .. Enumerable.Range(0, int.MaxValue).Select(static i => $"key {i}").Where(key => view.OwnersOf(key)[0] == writer).Take(count),
        ];
    }

    private async Task<(IDistributedCache Writer, IDistributedCache Reader)> StartAsync(
        CancellationToken token,
        Action<DistCacheOptions>? configure = null
    )
    {
        _cluster = await TestCluster.StartAsync(2, services => services.AddDistCache(Configure), token);
        return (_cluster[0].Cache, _cluster[1].Cache);

        // The reader is a replica too. Once it had the lease for replica reads, it would never use its near cache again.
        void Configure(DistCacheOptions options)
        {
            options.Replication.ReplicaReads = false;
            configure?.Invoke(options);
        }
    }
}
