using DistCache.Routing;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace DistCache.Hosting;

/// <summary>Says whether this node has met another member. Anybody may ask, so the answer names no address.</summary>
internal sealed class StartupProbe
{
    private readonly RoutingManager _routingManager;
    private readonly bool _hasPort;
    private volatile bool _hasMetOthers;

    public StartupProbe(RoutingManager routingManager, bool hasPort)
    {
        (_routingManager, _hasPort) = (routingManager, hasPort);

        // The last old instance of a deployment may leave between two probes.
        routingManager.RoutingChanged += Look;
    }

    public Task AnswerAsync(HttpContext context)
    {
        Look();
        (context.Response.StatusCode, var text) =
            _hasMetOthers ? (StatusCodes.Status200OK, "This instance has met another instance.")
            : _hasPort ? (StatusCodes.Status503ServiceUnavailable, "This instance has not met another instance yet. Its log says why.")
            : (StatusCodes.Status503ServiceUnavailable, "This instance is a local cache, and cannot meet another instance.");
        context.Response.ContentType = "text/plain; charset=utf-8";
        context.Response.Headers.CacheControl = "no-store";
        context.Features.Get<IOutputCacheFeature>()?.Context.AllowCacheStorage = false;
        return context.Response.WriteAsync(text, context.RequestAborted);
    }

    private void Look()
    {
        if (_routingManager.Current.View.Members.Length > 1)
        {
            _hasMetOthers = true;
        }
    }
}
