using DistCache.Server.Jobs;
using DistCache.Server.Output;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DistCache.Server.Http;

/// <summary>The routes behind the commands that only read. <see cref="HttpJobs"/> is the other side.</summary>
internal sealed class JobRoutes(PeerJobs jobs, DistCacheAdmin admin, HealthCheckService health)
{
    public const string Status = "status";
    public const string Check = "check";
    public const string MayStop = "may-stop";

    /// <summary>Probes run <c>distcache status</c>, so a frozen member must not hold up the answer.</summary>
    private static readonly TimeSpan FiguresTimeout = TimeSpan.FromSeconds(1);

    public void MapTo(IEndpointRouteBuilder routes)
    {
        routes.MapGet(Status, Serve((_, token) => ReadStatusAsync(token)));
        routes.MapGet(Check, Serve((_, token) => jobs.CheckAsync(token)));
        routes.MapGet(MayStop, Serve(jobs.MayStopAsync));
    }

    /// <summary>The job gets the query's parameter <c>node</c>.</summary>
    private static RequestDelegate Serve<T>(Func<string?, CancellationToken, Task<T>> job) => context => AnswerAsync(context, job);

    private static async Task AnswerAsync<T>(HttpContext context, Func<string?, CancellationToken, Task<T>> job)
    {
        context.Response.Headers.CacheControl = "no-store";
        try
        {
            var result = await job(context.Request.Query["node"], context.RequestAborted);
            await context.Response.WriteAsJsonAsync(result, Answer.Format, context.RequestAborted);
        }
        catch (Exception exception) when (exception is DistCacheUnavailableException or CommandException)
        {
            await Results
                .Json(new JobFailure(exception.Message), Answer.Format, statusCode: StatusCodes.Status409Conflict)
                .ExecuteAsync(context);
        }
    }

    private async Task<ClusterStatus> ReadStatusAsync(CancellationToken cancellationToken)
    {
        var cluster = await admin.ReadReportAsync(FiguresTimeout, cancellationToken);
        var own = await health.CheckHealthAsync(cancellationToken);

        // The readiness check has something to add only when it fails.
        var checks = own.Entries.Values.Where(static check => check.Status != HealthStatus.Healthy || !check.Tags.Contains("ready"));
        return new ClusterStatus(
            cluster.ClusterName,
            cluster.Members.First(static node => node.Member.IsSelf).Member.NodeName,
            own.Status.ToString(),
            string.Join(' ', checks.Select(static check => check.Description).Distinct()),
            [.. cluster.Members.Select(MemberStatus.Of)]
        );
    }
}

/// <summary>The body of an answer that says why a job has failed.</summary>
internal sealed record JobFailure(string Error);
