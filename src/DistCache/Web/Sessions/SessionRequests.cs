using System.Diagnostics.CodeAnalysis;
using DistCache.Diagnostics;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Logging;

namespace DistCache.Web;

/// <summary>
/// Runs directly inside ASP.NET Core's <see cref="SessionMiddleware"/>. Loads the session before the rest of the pipeline, and saves it
/// before the response starts, so that the visitor's next request finds it on any instance.
/// </summary>
internal sealed class SessionRequests(
    RequestDelegate next,
    StaticAssetRequests assets,
    TimeSpan idleTimeout,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>
    /// The read at the start of a request restarts the idle time-out. A request that has used up more than a twentieth of the time-out,
    /// such as a WebSocket or an upload, restarts it again at its end.
    /// </summary>
    private readonly TimeSpan _longRequest = idleTimeout / 20;

    private readonly LogThrottle _unsaved = new(TimeSpan.FromMinutes(1), time);
    private bool _hasReportedSecondMiddleware;

    public async Task InvokeAsync(HttpContext context)
    {
        var feature = context.Features.GetRequiredFeature<ISessionFeature>();
        var session = (PreloadedSession)feature.Session;
        var startedAt = time.GetTimestamp();
        var isAsset = assets.Contains(context);
        if (!session.IsNew && !isAsset)
        {
            await session.PreloadAsync().ConfigureAwait(false);
        }

        // These callbacks run in reverse order, so the session is saved after the callbacks of the endpoint, which store TempData.
        context.Response.OnStarting(static state => ((PreloadedSession)state).SaveAsync(), session);
        try
        {
            await next(context).ConfigureAwait(false);
            await session.SaveAsync().ConfigureAwait(false);
        }
        catch
        {
            // As in ASP.NET Core, a request that fails keeps what it has put into the session.
            await LogFailureAsync(session.SaveAsync).ConfigureAwait(false);
            throw;
        }
        finally
        {
            // Otherwise SessionMiddleware would repeat a write whose failure has been reported.
            if (feature.Session == session)
            {
                feature.Session = null!;
            }
        }

        if (!isAsset && time.GetElapsedTime(startedAt) > _longRequest)
        {
            await LogFailureAsync(() => session.RenewAsync()).ConfigureAwait(false);
        }

        // A second SessionMiddleware further down has replaced the feature, and has removed it at its end.
        if (context.Features.Get<ISessionFeature>() is null && !Interlocked.Exchange(ref _hasReportedSecondMiddleware, true))
        {
            Log.SecondSessionMiddleware(logger);
        }
    }

    [SuppressMessage(
        "Design",
        "CA1031:Do not catch general exception types",
        Justification = "The request has its outcome already, which this failure must not replace."
    )]
    private async Task LogFailureAsync(Func<Task> write)
    {
        try
        {
            await write().ConfigureAwait(false);
        }
        catch (Exception exception)
        {
            if (_unsaved.TryPass())
            {
                Log.SessionNotSaved(logger, exception);
            }
        }
    }
}
