using System.Threading.RateLimiting;
using Microsoft.AspNetCore.Http;

namespace DistCache.RateLimiting;

/// <summary>
/// Wraps the application's global limiter, so that it counts each request once. Without this wrapper:
/// <list type="number">
/// <item>The middleware's synchronous attempt takes a permit from the global limiter.</item>
/// <item>The attempt fails at a cluster-wide limiter, which has to ask the cluster.</item>
/// <item>The middleware disposes the global lease. A token bucket or a window does not return the permit.</item>
/// <item>The middleware asks both limiters again, asynchronously, and takes a second permit from the global limiter.</item>
/// </list>
/// The wrapper fails the attempt at once, so only the last step remains.
/// </summary>
internal sealed class SingleCountLimiter(PartitionedRateLimiter<HttpContext> inner) : PartitionedRateLimiter<HttpContext>
{
    public override RateLimiterStatistics? GetStatistics(HttpContext resource) => inner.GetStatistics(resource);

    protected override RateLimitLease AttemptAcquireCore(HttpContext resource, int permitCount) =>
        permitCount == 0 ? inner.AttemptAcquire(resource, 0) : PermitLease.Undecided;

    protected override ValueTask<RateLimitLease> AcquireAsyncCore(
        HttpContext resource,
        int permitCount,
        CancellationToken cancellationToken
    ) => inner.AcquireAsync(resource, permitCount, cancellationToken);

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            inner.Dispose();
        }

        base.Dispose(disposing);
    }

    protected override ValueTask DisposeAsyncCore() => inner.DisposeAsync();
}
