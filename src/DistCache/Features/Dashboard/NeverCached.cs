using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace DistCache.Dashboard;

/// <summary>
/// Keeps the dashboard out of the application's caches, because its answers depend on the viewer's rights. The output cache ignores the
/// header <c>Cache-Control</c>.
/// </summary>
internal static class NeverCached
{
    /// <summary>The output cache applies the last attribute of an endpoint after all other policies, also those of a route group.</summary>
    public static void Mark(IEndpointConventionBuilder endpoints) =>
        endpoints.Finally(static endpoint => endpoint.Metadata.Add(new OutputCacheAttribute { NoStore = true }));

    /// <summary>An output cache that runs before routing has not seen the attribute.</summary>
    public static ValueTask<object?> ForbidStorageAsync(EndpointFilterInvocationContext context, EndpointFilterDelegate next)
    {
        context.HttpContext.Response.Headers.CacheControl = "no-store";
        context.HttpContext.Features.Get<IOutputCacheFeature>()?.Context.AllowCacheStorage = false;
        return next(context);
    }
}
