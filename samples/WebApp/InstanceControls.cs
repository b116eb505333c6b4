using System.Net;

namespace WebApp;

/// <summary>The front door's endpoints for the buttons that kill and restart an instance. They reach only the front door's own children.</summary>
internal static class InstanceControls
{
    /// <summary>A form cannot send this header. A script of another site would need a CORS preflight, which the shop never grants.</summary>
    private const string Header = "X-Shop-Control";

    public static void MapInstanceControls(this WebApplication app, Instance[] instances)
    {
        var controls = app.MapGroup($"/control/{{number:int:range(1,{instances.Length})}}");
        controls.AddEndpointFilter(
            static async (call, next) =>
                IsFromOwnPage(call.HttpContext) ? await next(call) : Results.StatusCode(StatusCodes.Status403Forbidden)
        );
        controls.MapPost("kill", (int number) => instances[number - 1].KillAsync());
        controls.MapPost("restart", (int number) => instances[number - 1].StartAsync());
    }

    /// <summary>Whether the request comes from this machine.</summary>
    public static bool IsLocal(HttpContext context) => context.Connection.RemoteIpAddress is { } address && IPAddress.IsLoopback(address);

    private static bool IsFromOwnPage(HttpContext context)
    {
        var request = context.Request;
        return IsLocal(context)
            && request.Headers.ContainsKey(Header)
            && (request.Headers.Origin.Count == 0 || request.Headers.Origin == $"{request.Scheme}://{request.Host}");
    }
}
