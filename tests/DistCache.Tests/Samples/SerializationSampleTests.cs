using DistCache.Tests.Serialization;
using MessagePack;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Samples;

/// <summary>The recipes of docs/guides/serialization.md do what the page says.</summary>
internal sealed class SerializationSampleTests
{
    private static readonly HybridCacheEntryOptions WithoutL1 = new() { Flags = HybridCacheEntryFlags.DisableLocalCache };
    private static readonly Quote Tea = new(7, "tea");

    [Test]
    public async Task PlainJson_SkipsPrivateSetters_AndKeepsStringsAsText()
    {
        using var host = Build(SerializationSample.AddPlainJson);
        var (typed, bytes) = (host.Services.GetRequiredService<IDistCache>(), host.Services.GetRequiredService<IDistributedCache>());
        await typed.SetAsync("transfer", Entities.Transfer.Of(1, 70));
        await typed.SetAsync("text", "tea");

        var transfer = (await typed.GetAsync<Entities.Transfer>("transfer"))!.Value;
        Assert.That((transfer.Id, transfer.Amount), Is.EqualTo((1, 0)));
        Assert.That(await bytes.GetStringAsync("text"), Is.EqualTo("tea"));
        await AssertHybridCacheKeepsAsync(host, Tea);
    }

    [Test]
    public void PlainJson_ReadsAnEntryWithSeveralShapes()
    {
        var stored = new DistCache.Serialization.StampedJson("""{"Id":7,"Text":"tea"}"""u8.ToArray(), Hash: 1, Rest: "{}"u8.ToArray());
        Assert.That(new PlainJson().TryCreateSerializer<Quote>(out var serializer), Is.True);
        Assert.That(serializer!.Deserialize(new(stored.ToBytes())), Is.EqualTo(Tea));
    }

    [Test]
    public async Task MessagePack_StoresItsType_AndLeavesOthersAsJson()
    {
        using var host = Build(SerializationSample.AddMessagePack);
        var (typed, bytes) = (host.Services.GetRequiredService<IDistCache>(), host.Services.GetRequiredService<IDistributedCache>());
        await typed.SetAsync("quote", Tea);

        Assert.That(await bytes.GetAsync("quote"), Is.EqualTo(MessagePackSerializer.Serialize(Tea)));
        Assert.That((await typed.GetAsync<Quote>("quote"))?.Value, Is.EqualTo(Tea));
        await AssertHybridCacheKeepsAsync(host, Tea);
        await typed.SetAsync("number", 5);
        Assert.That(await bytes.GetStringAsync("number"), Is.EqualTo("5"));
    }

    private static IHost Build(Action<IHostApplicationBuilder> addRecipe)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddDistCache();
        builder.Services.AddDistCacheHybridCache();
        addRecipe(builder);
        return builder.Build();
    }

    private static async Task AssertHybridCacheKeepsAsync<T>(IHost host, T value)
    {
        var (cache, key) = (host.Services.GetRequiredService<HybridCache>(), typeof(T).Name);
        await cache.SetAsync(key, value, WithoutL1);
        Assert.That(await cache.GetOrCreateAsync<T?>(key, static _ => default, WithoutL1), Is.EqualTo(value));
    }
}
