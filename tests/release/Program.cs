// .ci/release builds this file as a new application that has nothing but the packed packages. Its argument is the installed tool.
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Net.WebSockets;
using System.Text;
using DistCache;
using Medallion.Threading;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Distributed;
using ZiggyCreatures.Caching.Fusion;

using var patience = new CancellationTokenSource(TimeSpan.FromMinutes(3));
var token = patience.Token;

await using (var test = await TestCluster.StartAsync(2, cancellationToken: token))
{
    await test[0].Cache.SetStringAsync("greeting", "hello", token);
    Expect("DistCache.Testing", "hello", await test[1].Cache.GetStringAsync("greeting", token));
}

var secret = await RunToolAsync("secret", secret: "");
var redisPort = FindFreePort();
await using var first = await StartAsync(seed: null, redisPort);
var address = first.Services.GetRequiredService<DistCacheCluster>().View.Members.Single().Address;
await using var second = await StartAsync(address, FindFreePort());

await first.Services.GetRequiredService<IDistributedCache>().SetStringAsync("greeting", "hello", token);
Expect("DistCache", "hello", await second.Services.GetRequiredService<IDistributedCache>().GetStringAsync("greeting", token));

var entry = await RunToolAsync($"get greeting --strict --cluster release --seeds {address}", secret);
Expect("DistCache.Server", "Value:   hello", entry.Split('\n')[^1]);

// Scripts need the Lua interpreter, which the package brings in a special way.
await second.Services.GetRequiredService<IDistCache>().RedisHash("product").SetAsync("stock", "41", token);
using (var redis = new TcpClient("127.0.0.1", redisPort))
{
    await redis.GetStream().WriteAsync("EVAL \"return redis.call('HGET', KEYS[1], 'stock') + 1\" 1 product\r\n"u8.ToArray(), token);
    using var replies = new StreamReader(redis.GetStream());
    Expect("DistCache.Redis", ":42", await replies.ReadLineAsync(token));
}

await using (await first.Services.GetRequiredService<IDistributedLockProvider>().AcquireLockAsync("job", cancellationToken: token))
{
    var rival = await second.Services.GetRequiredService<IDistributedLockProvider>().TryAcquireLockAsync("job", cancellationToken: token);
    Expect("DistCache.DistributedLock", "refused", rival is null ? "refused" : "granted");
}

// Each FusionCache has only its own memory, so nothing but the backplane can tell the second one of the removal.
var fusion = second.Services.GetRequiredService<IFusionCache>();
await fusion.SetAsync("price", "old", TimeSpan.FromHours(1), token);
await first.Services.GetRequiredService<IFusionCache>().RemoveAsync("price", token: token);
for (var i = 0; i < 100 && (await fusion.TryGetAsync<string>("price", token: token)).HasValue; i++)
{
    await Task.Delay(100, token);
}

Expect("DistCache.FusionCache", "removed", await fusion.GetOrDefaultAsync("price", "removed", token: token));

using (var browser = new ClientWebSocket())
{
    await browser.ConnectAsync(new Uri($"ws{second.Urls.Single()["http".Length..]}/hub"), token);
    await browser.SendAsync("{\"protocol\":\"json\",\"version\":1}\u001e"u8.ToArray(), WebSocketMessageType.Text, true, token);
    await ReceiveAsync(browser, "welcome");
    await first.Services.GetRequiredService<IHubContext<GreetingHub>>().Clients.All.SendAsync("news", token);
    Expect("DistCache.SignalR", "news", await ReceiveAsync(browser, "news"));
}

await second.StopAsync(token);
await first.StopAsync(token);

async Task<WebApplication> StartAsync(string? seed, int redisPort)
{
    var builder = WebApplication.CreateBuilder([
        "--urls=http://127.0.0.1:0",
        "--environment=Production",
        "--Logging:LogLevel:Default=Error",
        "--DistCache:Strict=true",
        $"--DistCache:Secret={secret}",
        "--DistCache:Cluster:Name=release",
        "--DistCache:Cluster:Listen=127.0.0.1:0",
        .. seed is null ? Array.Empty<string>() : [$"--DistCache:Cluster:Seeds={seed}"],
    ]);
    builder.AddDistCache();
    builder.Services.AddDistCacheRedisPort($"127.0.0.1:{redisPort}");
    builder.Services.AddDistCacheDistributedLock();
    builder.Services.AddFusionCache().WithDistCacheBackplane();
    builder.Services.AddSignalR().AddDistCache();
    var application = builder.Build();
    application.MapHub<GreetingHub>("/hub");
    await application.StartAsync(token);
    return application;
}

async Task<string> RunToolAsync(string arguments, string secret)
{
    var start = new ProcessStartInfo(args[0], arguments)
    {
        RedirectStandardOutput = true,
        Environment = { ["DistCache__Secret"] = secret },
    };
    using var tool = Process.Start(start)!;
    await using var end = token.Register(tool.Kill);
    var output = await tool.StandardOutput.ReadToEndAsync(token);
    await tool.WaitForExitAsync(token);
    return tool.ExitCode == 0
        ? output.Trim()
        : throw new InvalidOperationException($"\"distcache {arguments}\" ended with {tool.ExitCode}.");
}

// Reads a hub's messages until one has the given target. The handshake's reply and pings may come first.
async Task<string?> ReceiveAsync(ClientWebSocket socket, string target)
{
    var buffer = new byte[4_096];
    for (var i = 0; i < 10; i++)
    {
        var received = await socket.ReceiveAsync(buffer, token);
        if (Encoding.UTF8.GetString(buffer, 0, received.Count).Contains($"\"target\":\"{target}\"", StringComparison.Ordinal))
        {
            return target;
        }
    }

    return null;
}

static int FindFreePort()
{
    using var listener = new TcpListener(IPAddress.Loopback, 0);
    listener.Start();
    return ((IPEndPoint)listener.LocalEndpoint).Port;
}

static void Expect(string package, string expected, string? actual) =>
    Console.WriteLine(
        actual == expected ? $"{package} works." : throw new InvalidOperationException($"{package} gave \"{actual}\", not \"{expected}\".")
    );

/// <summary>Tells a new connection when it can get messages.</summary>
internal sealed class GreetingHub : Hub
{
    public override Task OnConnectedAsync() => Clients.Caller.SendAsync("welcome");
}
