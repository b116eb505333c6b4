using System.Text;
using DistCache.Dashboard;
using DistCache.Engine;
using DistCache.Hosting;
using DistCache.Tests.Hosting;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Dashboard;

/// <summary>The search for keys, below the dashboard's endpoint.</summary>
[CancelAfter(Patience.Milliseconds)]
internal sealed class SearchTests
{
    [TestCase("product:1", "product:", true)]
    [TestCase("hybrid:product:1", "product:", true)]
    [TestCase("hybrid:product:1", "hybrid:pro", true)]
    [TestCase("hybrid:product:1", "Product", false)]
    [TestCase("hybrid:old-product:1", "product", false)]
    [TestCase("hybrid/catalog:product:1", "product:1", true)]
    [TestCase("source/products:17", "17", true)]
    [TestCase("source/products:17", "products:1", true)]
    [TestCase("source/without-end", "source/", true)]
    [TestCase("\u0001output:GET\u001eHTTP\u001eSHOP/PRODUCTS/1", "/products", true)]
    [TestCase("\u0001output:GET\u001eHTTP\u001eSHOP/", "/products", false)]
    [TestCase("\u0001output:GET\u001eHTTP\u001eSHOP/\u00010", "", false)]
    public void Matches_OfAKey_IgnoresThePrefixOfTheLibrary(string key, string prefix, bool isMatch) =>
        Assert.That(new KeyName(Encoding.UTF8.GetBytes(key)).Matches(Encoding.UTF8.GetBytes(prefix)), Is.EqualTo(isMatch));

    [Test]
    public void Kind_OfTheClaimOnAPage_IsInternal() =>
        Assert.That(
            new KeyName(Encoding.UTF8.GetBytes(DistCache.OutputCache.RenderCoordinator.ClaimNameOf("page"))).Kind,
            Is.EqualTo(KeyKind.Internal)
        );

    [Test]
    public void TextOf_BytesThatAreNoText_AreEscaped() =>
        Assert.That(ShownKey.TextOf([0x00, 0xFF, .. "ä\n"u8, 0xC3]), Is.EqualTo("\\x00\\xFFä\n\\xC3"));

    [Test]
    public async Task Search_OfTwoNodes_GivesTheFirstKeysOfBothOnce(CancellationToken token)
    {
        using var first = NodeRegistration.BuildHost(seed: null);
        await first.StartAsync(token);
        using var second = NodeRegistration.BuildHost(first.Services.Address());
        await second.StartAsync(token);
        var node = second.Services.GetRequiredService<Node>().Caches.Entrance;
        await Wait.UntilAsync(() =>
            node.Topology.Current.Owners.Length == 2 && first.Services.GetRequiredService<Node>().Engine.Topology.Current.Owners.Length == 2
        );
        string[] keys = [.. Enumerable.Range(0, 200).Select(static i => $"key:{i:D3}")];
        await Task.WhenAll(keys.Select(key => second.Services.Cache().SetStringAsync(key, "v", token)));

        var found = await new ClusterSearch(node, new ManualTime()).TrySearchAsync("key:"u8.ToArray());
        var answer = await node.Topology.AskStatusAsync(node.Topology.Current.Others.Single(), eventsAfter: null, "key:"u8.ToArray());
        Assert.Multiple(() =>
        {
            Assert.That(found!.Keys.Select(static key => key.Name), Is.EqualTo(keys[..KeySearch.MaximumKeys]));
            Assert.That((found.HasMore, found.Unfinished.Length), Is.EqualTo((true, 0)));
            Assert.That(answer?.Found?.Keys, Is.Not.Empty.And.Length.AtMost(KeySearch.MaximumKeys), "the other member searches by itself");
        });
        await second.StopAsync(token);
        await first.StopAsync(token);
    }

    [Test]
    public async Task Scan_WhoseTimeIsOver_EndsAndSaysSo()
    {
        await using var services = new ServiceCollection().AddDistCache().Services.BuildServiceProvider();
        for (var i = 0; i < 20_000; i++)
        {
            services.Cache().Set($"key:{i}", [1]);
        }

        var node = services.GetRequiredService<Node>().Caches.Entrance;
        var found = await KeySearch.ScanAsync(node.Entries, node.Topology.Current, node.Topology.Current.Self, [], new HastyTime());
        Assert.That((found.IsComplete, found.HasMore, found.Keys.Length), Is.EqualTo((false, true, KeySearch.MaximumKeys)));
    }

    /// <summary>Each look at this clock takes 0.6 s, so a search has time for one page.</summary>
    private sealed class HastyTime : TimeProvider
    {
        private long _now;

        public override long TimestampFrequency => 10;

        public override long GetTimestamp() => _now += 6;
    }
}
