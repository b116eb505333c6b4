using DistCache.Diagnostics;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Dashboard;

/// <summary>Hides the dashboard outside the Development environment unless an authorization policy protects it.</summary>
internal sealed class DashboardAccess
{
    /// <summary>
    /// The authorization middleware sets this key in HttpContext.Items. Without the middleware, a fallback policy is not enforced.
    /// </summary>
    private const string HasRun = "__AuthorizationMiddlewareWithEndpointInvoked";

    private int _hasWarned;

    public async ValueTask<object?> CheckAsync(EndpointFilterInvocationContext context, EndpointFilterDelegate next)
    {
        var http = context.HttpContext;
        if (
            http.RequestServices.GetService<IHostEnvironment>()?.IsDevelopment() == true
            || await IsProtectedAsync(http).ConfigureAwait(false)
        )
        {
            return await next(context).ConfigureAwait(false);
        }

        if (Interlocked.Exchange(ref _hasWarned, 1) == 0)
        {
            Log.DashboardHidden(new SafeLogger(http.RequestServices.GetRequiredService<ILoggerFactory>().CreateLogger("DistCache")));
        }

        return Results.NotFound();
    }

    private static async ValueTask<bool> IsProtectedAsync(HttpContext http)
    {
        var metadata = http.GetEndpoint()!.Metadata;
        return metadata.GetMetadata<IAllowAnonymous>() is null
            && (
                metadata.GetMetadata<IAuthorizeData>() is not null
                || metadata.GetMetadata<AuthorizationPolicy>() is not null
                || (
                    http.Items.ContainsKey(HasRun)
                    && http.RequestServices.GetService<IAuthorizationPolicyProvider>() is { } policies
                    && await policies.GetFallbackPolicyAsync().ConfigureAwait(false) is not null
                )
            );
    }
}
