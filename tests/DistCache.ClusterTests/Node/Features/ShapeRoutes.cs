using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.ClusterTests;

/// <summary>Stores and reads a class with an enum, before and after it has got another property.</summary>
internal static class ShapeRoutes
{
    /// <summary>The database is away, so written values stay pending.</summary>
    public static void AddTo(IServiceCollection services) =>
        services.AddSourcedCache<string, Offer>(
            "offers",
            static (_, _, _) => default,
            static (_, _, _, _, _) => throw new IOException("The database is away."),
            configure: static options => options.Write = SourceWrite.Behind
        );

    public static void Map(WebApplication app)
    {
        var (hybrid, items) = (app.Services.GetRequiredService<HybridCache>(), app.Services.GetRequiredService<IDistCache>());
        var offers = app.Services.GetRequiredService<SourcedCache<string, Offer>>();
        app.MapPost("/values/{prefix}", (string prefix) => new ValueTable(hybrid, prefix).WriteAsync());
        app.MapGet("/values/{prefix}", (string prefix) => new ValueTable(hybrid, prefix).ReadAsync());
        app.MapPost("/shapes/write/{key}", async (string key) =>
        {
            var offer = new Offer(DayOfWeek.Friday);
            await hybrid.SetAsync(key, offer);
            await items.SetAsync(key, offer);
            await offers.SetAsync(key, offer);
        });
        app.MapPost("/shapes/read/{key}", async (string key) =>
        {
            var cached = await hybrid.GetOrCreateAsync(key, static _ => ValueTask.FromResult(new Offer(DayOfWeek.Monday)));
            return $"{cached.Day} {(await items.GetAsync<Offer>(key))?.Value.Day} {(await offers.GetAsync(key))?.Day}";
        });
        app.MapPost("/shapes/stock/{key}/{stock}", async (string key, int stock) =>
            (await hybrid.GetOrCreateAsync(key, _ => ValueTask.FromResult(new StockedOffer(DayOfWeek.Monday, stock)))).Stock
        );
        app.MapPut("/shapes/role/{key}", (string key) => hybrid.SetAsync(key, new Role("admin")).AsTask());
        app.MapDelete("/shapes/role/{key}", (string key) => hybrid.RemoveByTagAsync(key).AsTask());
        app.MapGet("/shapes/role/{key}", async (string key) =>
            (await hybrid.GetOrCreateAsync<GrantedRole?>(key, static _ => default, tags: [key]))?.Name ?? "none"
        );
    }

    private sealed record Role(string Name);

    private sealed record GrantedRole(string Name, string? GrantedBy);

    private sealed record Offer(DayOfWeek Day);

    private sealed record StockedOffer(DayOfWeek Day, int Stock);
}
