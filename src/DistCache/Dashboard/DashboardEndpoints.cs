using System.Reflection;
using System.Security.Cryptography;
using System.Text;
using DistCache.Caches;
using DistCache.Engine;
using DistCache.Entries;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Dashboard;

/// <summary>The read-only endpoints of the dashboard: the page, its stream of pictures, and the lookup of a key.</summary>
internal sealed class DashboardEndpoints(NodeEntrance node, DashboardFeed feed, DashboardOptions options)
{
    private const int LongestValueShown = 1_000;

    private static readonly byte[] Page = ReadPage();

    /// <summary>The Content-Security-Policy: only the page's own script and style run, whatever text is injected into the page.</summary>
    private static readonly string Policy =
        $"default-src 'none'; script-src '{HashOf("script")}'; style-src '{HashOf("style")}'; connect-src 'self'; "
        + $"base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

    public static async Task ShowPageAsync(HttpContext context)
    {
        context.Response.Headers.ContentSecurityPolicy = Policy;
        context.Response.Headers.XContentTypeOptions = "nosniff";
        context.Response.Headers.CacheControl = "no-cache";
        context.Response.ContentType = "text/html; charset=utf-8";
        await context.Response.Body.WriteAsync(Page, context.RequestAborted).ConfigureAwait(false);
    }

    /// <summary>Server-sent events, until the browser leaves.</summary>
    public async Task StreamAsync(HttpContext context)
    {
        if (!feed.TryEnter())
        {
            context.Response.StatusCode = StatusCodes.Status503ServiceUnavailable;
            return;
        }

        // End the stream when the host stops, because the host waits for open requests.
        var stopping = context.RequestServices.GetService<IHostApplicationLifetime>()?.ApplicationStopping ?? CancellationToken.None;
        using var end = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted, stopping);
        try
        {
            context.Response.ContentType = "text/event-stream";
            context.Response.Headers.CacheControl = "no-cache";
            while (true)
            {
                var picture = await feed.NextAsync(end.Token).ConfigureAwait(false);
                await context.Response.Body.WriteAsync("data: "u8.ToArray(), end.Token).ConfigureAwait(false);
                await context.Response.Body.WriteAsync(picture, end.Token).ConfigureAwait(false);
                await context.Response.Body.WriteAsync("\n\n"u8.ToArray(), end.Token).ConfigureAwait(false);
                await context.Response.Body.FlushAsync(end.Token).ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException)
        {
            // The browser has gone.
        }
        finally
        {
            feed.Leave();
        }
    }

    /// <summary>Returns the owners and the expiration of a key. Looking up a key does not renew its sliding expiration.</summary>
    public async Task FindAsync(HttpContext context)
    {
        var key = context.Request.Query["name"].ToString();
        byte[] bytes;
        try
        {
            bytes = EntryKey.Encode(key, stackalloc byte[EntryKey.MaximumBytes], EntryKey.MaximumBytes).ToArray();
        }
        catch (ArgumentException exception)
        {
            context.Response.StatusCode = StatusCodes.Status400BadRequest;
            await context.Response.WriteAsync(exception.Message, context.RequestAborted).ConfigureAwait(false);
            return;
        }

        var mode = new ReadMode { WithValue = true, IsPassive = true };
        var read = await node.Entries.ReadAsync(bytes, mode, CancellationToken.None).ConfigureAwait(false);
        node.Entries.ReadFailures.Apply(read.Failure);
        var shown = read.Value[..Math.Min(read.Value.Length, LongestValueShown)];
        var entry = new FoundEntry(
            [.. node.Cluster.View.OwnersOf(key)],
            Slot.Of(bytes).Number,
            read.IsHit ? new CacheVersion(read.Version).ToString() : null,
            read.IsHit ? read.Remaining.Left : null,
            read.IsHit ? read.Value.Length : null,
            read.IsHit && options.ShowValues ? Encoding.UTF8.GetString(shown.Span) : null
        );
        await context
            .Response.WriteAsJsonAsync(entry, DashboardJson.Default.FoundEntry, cancellationToken: context.RequestAborted)
            .ConfigureAwait(false);
    }

    private static byte[] ReadPage()
    {
        using var stream = Assembly.GetExecutingAssembly().GetManifestResourceStream("DistCache.Dashboard.page.html")!;
        var page = new byte[stream.Length];
        stream.ReadExactly(page);
        return page;
    }

    private static string HashOf(string element)
    {
        // Normalize line endings as browsers do before hashing: a checkout on Windows may have CRLF.
        var page = Encoding.UTF8.GetString(Page).ReplaceLineEndings("\n");
        var start = page.IndexOf($"<{element}>", StringComparison.Ordinal) + element.Length + 2;
        var text = page[start..page.IndexOf($"</{element}>", start, StringComparison.Ordinal)];
        return $"sha256-{Convert.ToBase64String(SHA256.HashData(Encoding.UTF8.GetBytes(text)))}";
    }
}
