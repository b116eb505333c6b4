using System.Text.Json;
using DistCache.Hosting;
using DistCache.Hybrid;
using DistCache.Serialization;
using DistCache.Tests.Membership;
using DistCache.Tests.Replication;
using DistCache.Tests.Serialization;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Tests.Hybrid;

/// <summary>Two builds of an application, each with its own local cache, use one key.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class ChangedTypeTests : IDisposable
{
    private static readonly Before.Article OldLamp = new("lamp", 950);
    private static readonly After.Article NewLamp = new("lamp", 950, 7);

    private readonly LineLogger _log = new();
    private readonly InMemoryCluster _cluster = new("a");
    private readonly ClusterHybridCache _old;
    private readonly ClusterHybridCache _new;
    private int _loads;

    public ChangedTypeTests()
    {
        // The node's own store has no memory for local objects.
        var engine = _cluster.Nodes[0].Engine;
        var caches = new NodeCaches(engine);
        var store = new HybridStore(
            engine.Entries,
            caches.Hybrid.Tags,
            engine.Topology,
            caches.Distributed,
            caches.Strict,
            caches.Hybrid.Observer,
            new ObjectMemory(1 << 20),
            _cluster.Time,
            Options,
            _log
        );
        _old = new(store, SerializerTable.Default, "hybrid:", new LossWarning(_log));
        _new = new(store, SerializerTable.Default, "hybrid:", new LossWarning(_log));
    }

    private DistCacheOptions Options => _cluster.Nodes[0].Engine.Options;

    public void Dispose() => _cluster.Dispose();

    [Test]
    public async Task Builds_ThatReadInTurn_LoadOnceEach(
        [Values(HybridCacheEntryFlags.None, HybridCacheEntryFlags.DisableLocalCache)] HybridCacheEntryFlags flags
    )
    {
        for (var i = 0; i < 5; i++)
        {
            Assert.That(await GetAsync(_old, OldLamp, new() { Flags = flags }), Is.EqualTo(OldLamp));
            Assert.That(await GetAsync(_new, NewLamp, new() { Flags = flags }), Is.EqualTo(NewLamp));
        }

        Assert.That(_loads, Is.EqualTo(2));
    }

    [Test]
    public async Task Builds_WhoseObjectsDoNotFitIntoOneEntry_LoadOnceEach()
    {
        Options.Memory.MaximumValueBytes = 150;
        await Builds_ThatReadInTurn_LoadOnceEach(HybridCacheEntryFlags.None);
        await _old.SetAsync("key", OldLamp);
        Assert.That((await GetAsync(_new, NewLamp with { Stock = 8 })).Stock, Is.EqualTo(8));
    }

    [Test]
    public async Task Enum_WithAnInsertedMember_IsLoadedAgain()
    {
        await _old.SetAsync("key", Before.Status.Paid);
        Assert.That(await GetAsync(_new, After.Status.Paid), Is.EqualTo(After.Status.Paid));
    }

    [Test]
    public async Task Write_OfOneBuild_EndsTheObjectOfTheOther([Values("set", "remove", "replace", "old", "new")] string write)
    {
        await GetAsync(_old, OldLamp, tag: "old");
        await GetAsync(_new, NewLamp, tag: "new");
        var replace = new HybridCacheEntryOptions
        {
            Flags = HybridCacheEntryFlags.DisableLocalCacheRead | HybridCacheEntryFlags.DisableDistributedCacheRead,
        };
        await (
            write switch
            {
                "set" => _old.SetAsync("key", OldLamp).AsTask(),
                "remove" => _old.RemoveAsync("key").AsTask(),
                "replace" => GetAsync(_old, OldLamp, replace),
                _ => _old.RemoveByTagAsync(write).AsTask(),
            }
        );
        Assert.That((await GetAsync(_new, NewLamp with { Stock = 8 })).Stock, Is.EqualTo(8));
    }

    [Test]
    public async Task Set_WhileTheOtherBuildLoads_IsNotUndone()
    {
        await GetAsync(_old, OldLamp);
        await _new.GetOrCreateAsync("key", async token =>
        {
            await _old.SetAsync("key", OldLamp with { Cents = 1 }, cancellationToken: token);
            return NewLamp;
        });
        Assert.That((await GetAsync(_old, OldLamp)).Cents, Is.EqualTo(1));
    }

    [TestCase(10, 100)]
    [TestCase(100, 5)]
    public async Task Objects_OfOneEntry_ExpireWithTheEarlierOne(int oldSeconds, int newSeconds)
    {
        await GetAsync(_old, OldLamp, new() { Expiration = TimeSpan.FromSeconds(oldSeconds) });
        _cluster.Time.Advance(TimeSpan.FromSeconds(5));
        await GetAsync(_new, NewLamp, new() { Expiration = TimeSpan.FromSeconds(newSeconds) });
        _cluster.Time.Advance(TimeSpan.FromSeconds(6));
        await GetAsync(_old, OldLamp);
        await GetAsync(_new, NewLamp);
        Assert.That(_loads, Is.EqualTo(4));
    }

    [Test]
    public async Task Shape_BeyondTheLimitOfAnEntry_ReplacesTheOldest()
    {
        await GetAsync(_old, OldLamp);
        await GetAsync(_new, NewLamp);
        await GetAsync(_new, Before.Status.Paid);
        await GetAsync(_new, After.Status.Paid);
        await GetAsync(_new, After.Rights.Read);
        await GetAsync(_new, NewLamp);
        Assert.That(_loads, Is.EqualTo(EntryShapes.MaximumObjects + 1));
        Assert.That((await GetAsync(_old, OldLamp with { Cents = 1 })).Cents, Is.EqualTo(1));
    }

    [Test]
    public async Task Call_ThatCannotLoad_GetsTheValueWithAWarning_ButLaterCallsDoNot()
    {
        await _old.SetAsync("key", OldLamp);
        Assert.That((await GetAsync(_new, NewLamp, new() { Flags = HybridCacheEntryFlags.DisableUnderlyingData })).Stock, Is.Zero);
        Assert.That(_log.Lines, Has.One.Contains($"another shape of {typeof(After.Article)} was returned"));
        Assert.That(await GetAsync(_new, NewLamp), Is.EqualTo(NewLamp));
    }

    [Test]
    public async Task Factory_ThatFails_DoesNotFallBackOnAnotherShape()
    {
        Options.Hybrid.StaleIfError = TimeSpan.FromHours(1);
        await _old.SetAsync("key", OldLamp);
        await Assert.ThatAsync(
            () => _new.GetOrCreateAsync<After.Article>("key", static _ => throw new IOException()).AsTask(),
            Throws.TypeOf<IOException>()
        );
    }

    [Test]
    public async Task ReloadChangedTypes_Off_ReturnsTheValueAsItIs()
    {
        Options.Hybrid.ReloadChangedTypes = false;
        await _old.SetAsync("key", OldLamp);
        Assert.That((await GetAsync(_new, NewLamp)).Stock, Is.Zero);
    }

    [Test]
    public async Task OtherSerializer_GetsTheFirstObjectWithoutItsStamp()
    {
        await GetAsync(_old, OldLamp);
        await GetAsync(_new, NewLamp);
        Assert.That(await GetAsync(_new, "loaded"), Is.EqualTo(JsonSerializer.Serialize(OldLamp)));
    }

    private async Task<T> GetAsync<T>(ClusterHybridCache cache, T row, HybridCacheEntryOptions? options = null, string tag = "tag")
    {
        return await cache.GetOrCreateAsync("key", Load, options, [tag]);

        ValueTask<T> Load(CancellationToken token)
        {
            _loads++;
            return new(row);
        }
    }
}
