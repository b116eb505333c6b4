using System.Collections.Frozen;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.AspNetCore.StaticAssets;

namespace DistCache.Web;

/// <summary>Recognizes the requests for the endpoints of <c>MapStaticAssets</c>.</summary>
/// <param name="endpoints">The application's endpoints; null if it has no routing.</param>
internal sealed class StaticAssetRequests(EndpointDataSource? endpoints)
{
    // The application maps its endpoints after it has added the middleware, so they are read at the first request.
    private FrozenSet<string> Paths =>
        field ??= (endpoints?.Endpoints ?? [])
            .Select(static endpoint => endpoint.Metadata.GetMetadata<StaticAssetDescriptor>())
            .OfType<StaticAssetDescriptor>()
            .Select(static asset => $"/{asset.Route}")
            .ToFrozenSet(StringComparer.OrdinalIgnoreCase);

    /// <summary>If the application calls <c>UseRouting</c> after the session middleware, only the path is known yet.</summary>
    public bool Contains(HttpContext context) =>
        context.GetEndpoint() is { } endpoint
            ? endpoint.Metadata.GetMetadata<StaticAssetDescriptor>() is not null
            : Paths.Contains(context.Request.Path.Value ?? "");
}
