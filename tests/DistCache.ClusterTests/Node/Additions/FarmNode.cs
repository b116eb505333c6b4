using System.Security.Claims;
using DistCache.Web;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.Cookies;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace DistCache.ClusterTests;

/// <summary>An ASP.NET Core application with derived keys, sessions, the ticket store and the backplane for SignalR.</summary>
internal static class FarmNode
{
    public const string Role = "farm";
    public const string Anonymous = "anonymous";

    private const string Scheme = CookieAuthenticationDefaults.AuthenticationScheme;

    public static IHost Build(string[] configuration)
    {
        var builder = WebApplication.CreateBuilder(configuration);
        if (builder.Configuration["DistCache:Secret"] is null)
        {
            builder.Configuration["DistCache:DataProtection:Secret"] ??= Convert.ToBase64String(
                "the secret of every farm in these tests"u8
            );
        }

        NodeHost.AddNode(builder);
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Services.AddDistCacheHybridCache();
        builder.Services.AddDistCacheDataProtection();
        builder.Services.AddAuthentication().AddCookie();
        builder.Services.AddDistCacheTicketStore();
        builder.Services.AddSession();
        builder.Services.AddSignalR().AddDistCache();

        var app = builder.Build();
        app.MapHub<FarmHub>(FarmHub.Path);
        MapSignIns(app);
        MapCart(app);
        MapMessages(app);
        return app;
    }

    /// <summary>The result of a call, or the type and the message of its exception.</summary>
    public static async Task<string> OutcomeOfAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return $"{await call()}";
        }
        catch (Exception exception)
        {
            return $"{exception.GetType().Name}: {exception.Message}";
        }
    }

    private static void MapSignIns(WebApplication app)
    {
        app.MapPost("/sign-in/{name}", (HttpContext context, string name) =>
            context.SignInAsync(new ClaimsPrincipal(new ClaimsIdentity([new Claim(ClaimTypes.Name, name)], Scheme)))
        );
        app.MapPost("/sign-out", (HttpContext context) => context.SignOutAsync());
        app.MapGet("/me", (ClaimsPrincipal user) => user.Identity?.Name ?? Anonymous);
        app.MapGet("/ticket-key", (HttpRequest request, IOptionsMonitor<CookieAuthenticationOptions> schemes) =>
        {
            var options = schemes.Get(Scheme);
            return Tickets.KeyPrefix
                + options.TicketDataFormat.Unprotect(request.Cookies[options.Cookie.Name!])!.Principal.Claims.Single().Value;
        });
    }

    private static void MapCart(WebApplication app)
    {
        app.UseWhen(static context => context.Request.Path.StartsWithSegments("/cart"), static branch => branch.UseDistCacheSession());
        app.MapPost("/cart/{item}", (HttpContext context, string item) => context.Session.SetString("cart", item));
        app.MapGet("/cart", (HttpContext context) => $"{context.User.Identity?.Name ?? Anonymous}: {context.Session.GetString("cart")}");
    }

    private static void MapMessages(WebApplication app)
    {
        var cluster = app.Services.GetRequiredService<DistCacheCluster>();
        app.MapPost("/send/{node}", (string node) =>
            OutcomeOfAsync(() => cluster.SendAsync(node, MessageCommands.Channel, new byte[8]).AsTask())
        );
        app.MapPost("/request/{node}", (string node) =>
            OutcomeOfAsync(() => cluster.RequestAsync(node, MessageCommands.Channel, new byte[8], Timeout.InfiniteTimeSpan))
        );
    }
}
