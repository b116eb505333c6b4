using System.Net;
using System.Text;
using System.Text.Json.Nodes;

namespace DistCache.ClusterTests;

/// <summary>A running <c>distcache serve</c>, with the ports that its log names.</summary>
internal sealed record ServerProcess(ChildProcess Process, string Peer, string RedisPort, Uri Url)
{
    private static readonly HttpClient Browser = new(new SocketsHttpHandler { UseProxy = false });

    public static async Task<ServerProcess> WaitUntilReadyAsync(ChildProcess process)
    {
        var peer = (await process.ReadAfterAsync(" listens on ")).Split(' ')[0];
        var redis = (await process.ReadAfterAsync("The Redis port listens on ")).Split(',')[0];
        var url = await process.ReadAfterAsync("Dashboard: ");
        return new(process, peer, redis.Split(':')[^1], new UriBuilder(url) { Host = "127.0.0.1" }.Uri);
    }

    public Task<string[]> RedisAsync(params IEnumerable<string> commands) => RedisAtAsync(RedisPort, commands);

    /// <summary>Sends the commands through redis-cli, and returns the lines that it prints.</summary>
    public static async Task<string[]> RedisAtAsync(string port, params IEnumerable<string> commands)
    {
        await using var client = ChildProcess.Start(Programs.Require("redis-cli"), ["-p", port]);
        client.WriteLine(string.Join('\n', commands));
        client.CloseInput();
        return (await client.WaitForExitAsync()).EnsureSuccess().Output.Split('\n', StringSplitOptions.RemoveEmptyEntries);
    }

    public async Task<(HttpStatusCode Code, string Text)> GetAsync(string path, string? authorization = null, string? host = null)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, new Uri(Url, path));
        request.Headers.Host = host;
        if (authorization is not null)
        {
            request.Headers.TryAddWithoutValidation("Authorization", authorization);
        }

        using var response = await Browser.SendAsync(request);
        return (response.StatusCode, await response.Content.ReadAsStringAsync());
    }

    public async Task<HttpStatusCode> SendAsync(HttpMethod method, string path)
    {
        using var request = new HttpRequestMessage(method, new Uri(Url, path));
        using var response = await Browser.SendAsync(request);
        return response.StatusCode;
    }

    public static string Basic(string password) => $"Basic {Convert.ToBase64String(Encoding.UTF8.GetBytes($"anyone:{password}"))}";

    public Task WaitForOwnersAsync(int count) =>
        Wait.UntilAsync(async () => IsSettled((await GetAsync("status")).Text, count), $"{Peer} is healthy and sees {count} owners");

    public static bool IsSettled(string json, int owners) =>
        JsonNode.Parse(json) is { } status
        && (string?)status["health"] == "Healthy"
        && status["members"]!.AsArray().Count(static member => (double)member!["shareOfSlots"]! > 0) == owners;

    /// <summary>Sends SIGTERM, and demands the exit code 0.</summary>
    public async Task StopAsync()
    {
        Process.Terminate();
        (await Process.WaitForExitAsync()).EnsureSuccess();
    }
}
