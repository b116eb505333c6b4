using System.Net;
using System.Net.Sockets;

namespace WebApp;

/// <summary>Starts the instances and passes each request to the next one, or to a certain one if the path begins with <c>/instances/2</c>.</summary>
internal static class FrontDoor
{
    private const int Instances = 3;
    private const int DefaultPort = 5080;

    /// <summary>They are about one connection, not about the message.</summary>
    private static readonly string[] HopHeaders = ["Connection", "Keep-Alive", "Transfer-Encoding", "Upgrade", "Host"];

    private static int _next;

    public static async Task RunAsync(string[] args)
    {
        var builder = WebApplication.CreateBuilder(new WebApplicationOptions { Args = args, ContentRootPath = AppContext.BaseDirectory });
        builder.Logging.SetMinimumLevel(LogLevel.Warning);
        builder.Configuration["AllowedHosts"] = "localhost;127.0.0.1";
        if (builder.Configuration["urls"] is null)
        {
            builder.WebHost.UseUrls($"http://127.0.0.1:{(IsFree(DefaultPort) ? DefaultPort : 0)}");
        }

        var folder = Directory.CreateTempSubdirectory("distcache-shop-");
        List<InstanceProcess> instances = [];
        try
        {
            await using var source = Database.Open(builder.Configuration, folder.FullName);
            var database = new Database(source);
            Console.WriteLine($"Starting three instances of the shop, with its prices in {database} …");
            await database.CreateAsync();
            instances.Add(await StartAsync(1, seed: null));
            instances.AddRange(
                await Task.WhenAll(Enumerable.Range(2, Instances - 1).Select(number => StartAsync(number, instances[0].PeerAddress)))
            );

            await using var app = builder.Build();
            using var client = new HttpClient(
                new SocketsHttpHandler
                {
                    AllowAutoRedirect = false,
                    UseCookies = false,
                    UseProxy = false,
                }
            );
            app.Map("/instances/{number:int:range(1,3)}/{**path}", (HttpContext context, int number, string? path) =>
                ForwardAsync(context, client, [instances[number - 1]], $"/{path}")
            );
            app.MapFallback("{**path}", (HttpContext context) => ForwardAsync(context, client, InTurn(instances), context.Request.Path));
            await app.StartAsync();
            Console.WriteLine($"The shop is open: {app.Urls.First()} (Ctrl+C closes it)");
            await app.WaitForShutdownAsync();
        }
        finally
        {
            await Task.WhenAll(instances.Select(instance => instance.DisposeAsync().AsTask()));
            folder.Delete(recursive: true);
        }

        Task<InstanceProcess> StartAsync(int number, string? seed) =>
            InstanceProcess.StartAsync(number, folder.FullName, seed, builder.Configuration);
    }

    /// <summary>The next instance, and then the others in case that it does not answer.</summary>
    private static InstanceProcess[] InTurn(List<InstanceProcess> instances)
    {
        var first = (int)((uint)Interlocked.Increment(ref _next) % Instances);
        return [.. instances[first..], .. instances[..first]];
    }

    private static async Task ForwardAsync(HttpContext context, HttpClient client, InstanceProcess[] instances, string path)
    {
        foreach (var instance in instances)
        {
            try
            {
                using var request = ToRequest(context.Request, new Uri(instance.Url, path + context.Request.QueryString));
                using var response = await client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, context.RequestAborted);
                context.Response.StatusCode = (int)response.StatusCode;
                foreach (
                    var (name, values) in response
                        .Headers.Concat(response.Content.Headers)
                        .Where(static header => !HopHeaders.Contains(header.Key))
                )
                {
                    context.Response.Headers[name] = values.ToArray();
                }

                await response.Content.CopyToAsync(context.Response.Body, context.RequestAborted);
                return;
            }
            catch (HttpRequestException exception)
                when (!context.Response.HasStarted
                    && (
                        HttpMethods.IsGet(context.Request.Method)
                        || exception.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused }
                    )
                )
            {
                // It has stopped. What changes something is passed on only if that instance has not seen it.
            }
            catch (OperationCanceledException) when (context.RequestAborted.IsCancellationRequested)
            {
                return;
            }
        }

        context.Response.StatusCode = (int)HttpStatusCode.BadGateway;
    }

    private static HttpRequestMessage ToRequest(HttpRequest request, Uri target)
    {
        var forwarded = new HttpRequestMessage(new HttpMethod(request.Method), target);
        if (request.ContentLength > 0 || request.Headers.TransferEncoding.Count > 0)
        {
            forwarded.Content = new StreamContent(request.Body);
        }

        foreach (var (name, values) in request.Headers.Where(static header => !HopHeaders.Contains(header.Key)))
        {
            if (!forwarded.Headers.TryAddWithoutValidation(name, values.ToArray()))
            {
                forwarded.Content?.Headers.TryAddWithoutValidation(name, values.ToArray());
            }
        }

        return forwarded;
    }

    private static bool IsFree(int port)
    {
        try
        {
            using var listener = new TcpListener(IPAddress.Loopback, port);
            listener.Start();
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
