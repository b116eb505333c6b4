using System.Net;
using System.Net.Sockets;
using System.Text;
using DistCache.Benchmarks.Peers;

namespace DistCache.Benchmarks.Web;

/// <summary>
/// Requests a second of a page that reads its session, on three instances with Redis and on three with DistCache, in alternating rounds.
/// Each request draws a visitor evenly, so no session is popular and none sticks to an instance.
/// </summary>
internal static class SessionNumbers
{
    /// <summary>The just-in-time compiler needs some seconds for six processes.</summary>
    private const int WarmUpRounds = 7;

    public static async Task RunAsync(Arguments arguments)
    {
        var (rounds, visitors) = (arguments.Number("rounds", 7), arguments.Number("visitors", 50_000));
        var (callers, time) = (arguments.Number("callers", 48), TimeSpan.FromMilliseconds(arguments.Number("milliseconds", 2_000)));
        await using Farm theirs = new(),
            ours = new();
        await theirs.StartWithRedisAsync();
        await ours.StartWithDistCacheAsync();
        var (theirCookies, ourCookies) = (await CreateSessionsAsync(theirs, visitors), await CreateSessionsAsync(ours, visitors));

        await CompareAsync(WebInstance.AwaitingPage, "pages that await Session.LoadAsync");
        await AddThreadsAsync(theirs, callers);
        await CompareAsync(WebInstance.PlainPage, "pages without Session.LoadAsync (the Redis side blocks)");

        async Task CompareAsync(string page, string name)
        {
            var (theirRequests, ourRequests) = (RequestsFor(page, theirCookies), RequestsFor(page, ourCookies));
            List<double> ratios = [];
            for (var round = 1 - WarmUpRounds; round <= rounds; round++)
            {
                var redis = await LoadAsync(theirs, theirRequests, callers, time);
                var result = await LoadAsync(ours, ourRequests, callers, time);
                if (round > 0)
                {
                    ratios.Add(result.PerSecond / redis.PerSecond);
                    Console.WriteLine(
                        $"round {round}   {result.PerSecond, 7:N0} requests/s   p99 {result.P99, 8:N0} µs   Redis {redis.PerSecond, 7:N0} requests/s   p99 {redis.P99, 8:N0} µs"
                    );
                }
            }

            Console.WriteLine($"{name}, {callers} connections: {Measure.Spread(ratios)} × Redis");
        }
    }

    /// <summary>Returns each visitor's cookie.</summary>
    private static async Task<string[]> CreateSessionsAsync(Farm farm, int visitors)
    {
        using var client = new HttpClient(new SocketsHttpHandler { UseCookies = false, UseProxy = false });
        var cookies = new string[visitors];
        await Parallel.ForAsync(0, visitors, new ParallelOptions { MaxDegreeOfParallelism = 24 }, async (i, token) =>
        {
            using var response = await client.PostAsync(new Uri($"http://127.0.0.1:{farm.Ports[i % Farm.Size]}/session"), null, token);
            cookies[i] = response.EnsureSuccessStatusCode().Headers.GetValues("Set-Cookie").Single().Split(';')[0];
        });
        return cookies;
    }

    /// <summary>Adds a thread for each connection. Otherwise the blocked requests starve the thread pool, and sessions fail to load.</summary>
    private static async Task AddThreadsAsync(Farm farm, int callers)
    {
        using var client = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        var blocked = (callers + Farm.Size - 1) / Farm.Size;
        foreach (var port in farm.Ports)
        {
            using var response = await client.PostAsync(new Uri($"http://127.0.0.1:{port}/threads?blocked={blocked}"), null);
            response.EnsureSuccessStatusCode();
        }
    }

    private static byte[][] RequestsFor(string page, string[] cookies) =>
        Array.ConvertAll(cookies, cookie => Encoding.ASCII.GetBytes($"GET {page} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\r\n"));

    /// <summary>Uses plain sockets, because the client shares the processors with the instances.</summary>
    private static async Task<CallersResult> LoadAsync(Farm farm, byte[][] requests, int callers, TimeSpan time)
    {
        var sockets = Enumerable
            .Range(0, callers)
            .Select(static _ => new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true })
            .ToArray();
        var buffers = Array.ConvertAll(sockets, static _ => new byte[1_024]);
        try
        {
            await Task.WhenAll(sockets.Select((socket, i) => socket.ConnectAsync(IPAddress.Loopback, farm.Ports[i % Farm.Size])));
            return await Callers.RunAsync(callers, time, (caller, _) =>
                GetAsync(sockets[caller], requests[Random.Shared.Next(requests.Length)], buffers[caller])
            );
        }
        finally
        {
            Array.ForEach(sockets, static socket => socket.Dispose());
        }
    }

    private static async ValueTask<bool> GetAsync(Socket socket, byte[] request, byte[] buffer)
    {
        await socket.SendAsync(request.AsMemory());
        for (var length = 0; ; )
        {
            var received = await socket.ReceiveAsync(buffer.AsMemory(length));
            length += received;
            if (received == 0 || (length >= 12 && !buffer.AsSpan().StartsWith("HTTP/1.1 200"u8)))
            {
                return false;
            }

            if (buffer.AsSpan(0, length).EndsWith("\r\n\r\nok"u8))
            {
                return true;
            }
        }
    }
}
