using System.Text.Json.Serialization.Metadata;
using Microsoft.AspNetCore.Http;

namespace DistCache.Dashboard;

/// <summary>Answers the page's requests: with JSON, or with a reason in plain text that the page shows.</summary>
internal static class Answers
{
    /// <summary>Runs the work. Bad input gets status 400, and a cluster that does not answer gets 503.</summary>
    public static async Task WriteAsync<T>(HttpContext context, JsonTypeInfo<T> format, Func<Task<T>> work)
    {
        T result;
        try
        {
            result = await work().ConfigureAwait(false);
        }
        catch (Exception exception) when (StatusOf(exception) is { } status)
        {
            await RefuseAsync(context, status, exception.Message).ConfigureAwait(false);
            return;
        }

        await context.Response.WriteAsJsonAsync(result, format, cancellationToken: context.RequestAborted).ConfigureAwait(false);
    }

    public static Task RefuseAsync(HttpContext context, int status, string reason)
    {
        context.Response.StatusCode = status;
        context.Response.ContentType = "text/plain; charset=utf-8";
        return context.Response.WriteAsync(reason, context.RequestAborted);
    }

    private static int? StatusOf(Exception exception) =>
        exception switch
        {
            ArgumentException or FormatException => StatusCodes.Status400BadRequest,
            BadHttpRequestException refusal => refusal.StatusCode,
            DistCacheUnavailableException => StatusCodes.Status503ServiceUnavailable,
            _ => null,
        };
}
