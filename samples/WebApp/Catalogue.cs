using System.Diagnostics;
using DistCache;
using DistCache.HybridExtensions;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Hybrid;

namespace WebApp;

/// <summary>A product as an instance has read it, and what that took.</summary>
/// <param name="Product">The product.</param>
/// <param name="Source">
/// <c>database</c>, <c>waited</c> for the instance that read the database, <c>own</c> memory, a <c>copy</c> in the near cache, or the name
/// of the instance in whose memory it was.
/// </param>
/// <param name="Milliseconds">How long it took.</param>
internal sealed record Reading(Product Product, string Source, double Milliseconds);

/// <summary>The products, from the cache that the instances share or, if they are not in it, from the database.</summary>
internal sealed class Catalogue(
    Database database,
    SourcedCache<string, Product> products,
    HybridCache listings,
    IDistCache locks,
    IOutputCacheStore pages,
    IHubContext<PriceHub, IPriceWatcher> watchers,
    DistCacheCluster cluster
)
{
    /// <summary>The name of the source.</summary>
    public const string Source = "products";

    /// <summary>The tag of all pages with prices.</summary>
    public const string PageTag = "prices";

    private const int LowestCents = 10;
    private const int HighestCents = 9_990;

    private static readonly CacheLockOptions PriceLock = new() { WaitAtMost = TimeSpan.FromSeconds(30) };

    /// <summary>A read that took longer has waited for the database, although another instance asked it.</summary>
    private static readonly TimeSpan MaximumReadTime = TimeSpan.FromMilliseconds(100);

    /// <summary>No other instance answers so fast.</summary>
    private static readonly TimeSpan ShortestAnswer = TimeSpan.FromMicroseconds(50);

    /// <summary>The product list. One query loads the products that are not cached.</summary>
    public async Task<Product[]> ListAsync(CancellationToken cancellationToken)
    {
        var found = await listings.GetOrCreateManyAsync(
            Database.Ids,
            ListingKeyOf,
            database.ReadManyAsync,
            cancellationToken: cancellationToken
        );
        return [.. Database.Ids.Where(found.ContainsKey).Select(id => found[id])];
    }

    /// <summary>The current prices for the tills. Each product is read and timed separately.</summary>
    public async Task<Reading[]> ReadAllAsync(CancellationToken cancellationToken) =>
        await Task.WhenAll(Database.Ids.Select(id => ReadAsync(id, cancellationToken)));

    /// <summary>Changes a price by some cents, and returns the new one; null if there is no such product.</summary>
    public async Task<int?> ChangePriceAsync(string id, int by, CancellationToken cancellationToken)
    {
        if (!Database.Ids.Contains(id))
        {
            return null;
        }

        // Two visitors may change the same price at two instances.
        await using var held = await locks.TryAcquireLockAsync($"price:{id}", PriceLock, cancellationToken)
            ?? throw new TimeoutException($"The price of {id} is being changed.");
        var product = await FindAsync(id, cancellationToken);
        var cents = Math.Clamp(product.Cents + by, LowestCents, HighestCents);
        var changed = product with { Cents = cents };
        await products.SetAsync(id, changed, cancellationToken);

        // Replace the listing instead of removing it: with write-behind, the database may still have the old price.
        await listings.SetAsync(ListingKeyOf(id), changed, cancellationToken: CancellationToken.None);
        await pages.EvictByTagAsync(PageTag, CancellationToken.None);
        await watchers.Clients.All.PriceChanged(id, cents);
        return cents;
    }

    private static string ListingKeyOf(string id) => $"listing:{id}";

    private async Task<Reading> ReadAsync(string id, CancellationToken cancellationToken)
    {
        var (reads, started) = (database.CountReads(id), Stopwatch.GetTimestamp());
        var product = await FindAsync(id, cancellationToken);
        var elapsed = Stopwatch.GetElapsedTime(started);
        var source =
            elapsed <= MaximumReadTime ? OwnerOf(id)
            : database.CountReads(id) > reads ? "database"
            : "waited";
        return new Reading(
            product,
            source.StartsWith(ShopInstance.NamePrefix, StringComparison.Ordinal) && elapsed < ShortestAnswer ? "copy" : source,
            elapsed.TotalMilliseconds
        );
    }

    private async Task<Product> FindAsync(string id, CancellationToken cancellationToken) =>
        await products.GetAsync(id, cancellationToken) ?? throw new KeyNotFoundException($"The database has no product \"{id}\".");

    private string OwnerOf(string id)
    {
        var view = cluster.View;
        var owner = view.OwnersOf($"source/{Source}:{id}")[0];
        return owner == view.Members.Single(static member => member.IsSelf).NodeName ? "own" : owner;
    }
}
