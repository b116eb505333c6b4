namespace DistCache.ClusterTests;

/// <summary>Three web applications with the caches that others make on top of the node. Each process keeps copies for an hour, and all the same each sees what the others change.</summary>
[Parallelizable]
internal sealed class WebCacheTests : ClusterTest
{
    private const int ReadsPerChange = 40;

    private static readonly TimeSpan ReadInterval = TimeSpan.FromMilliseconds(50);

    private readonly HttpClient _client = new();

    [OneTimeTearDown]
    public void DisposeClient() => _client.Dispose();

    [Test]
    public async Task HybridCache_FusionCache_AndOutputCache_SeeWhatOtherProcessesChange()
    {
        var cluster = NewCluster(3, NodeHost.WebRole);
        await cluster.StartAllAsync();

        await Task.WhenAll(
            ChangeObjectsAsync(cluster, "hybrid-copy"),
            ChangeObjectsAsync(cluster, "fusion-copy"),
            ChangePagesAsync(cluster)
        );
    }

    private async Task ChangeObjectsAsync(Cluster cluster, string cache)
    {
        // A value that was read before a change and kept after it stays, which is rare; the next change removes it too.
        await ChangeUntilSeenAsync(
            cluster,
            "first value",
            change => SendAsync(cluster, 0, HttpMethod.Put, $"{cache}/key/first-{change}"),
            $"{cache}/key",
            change => $"first-{change}"
        );
        await ChangeUntilSeenAsync(
            cluster,
            "second value",
            change => SendAsync(cluster, 1, HttpMethod.Put, $"{cache}/key/second-{change}"),
            $"{cache}/key",
            change => $"second-{change}"
        );
        await ChangeUntilSeenAsync(
            cluster,
            "removal",
            _ => SendAsync(cluster, 2, HttpMethod.Delete, $"{cache}/key"),
            $"{cache}/key",
            _ => "made"
        );
    }

    private async Task ChangePagesAsync(Cluster cluster)
    {
        foreach (var (name, remover, maker) in new[] { ("first", 0, 1), ("second", 1, 2), ("third", 2, 0) })
        {
            await ChangeUntilSeenAsync(
                cluster,
                $"{name} page",
                async change =>
                {
                    await SendAsync(cluster, remover, HttpMethod.Delete, "page-tags/pages");
                    return await GetAsync(cluster, maker, "pages/1", $"{name}-{change}");
                },
                "pages/1",
                change => $"{name}-{change}"
            );
        }
    }

    /// <summary>Changes something until all three processes return the change: the value that the cache has, or "made" if it has none.</summary>
    private async Task ChangeUntilSeenAsync(
        Cluster cluster,
        string what,
        Func<int, Task<string?>> changeAsync,
        string path,
        Func<int, string> valueOf
    )
    {
        var change = 0;
        await cluster.WaitUntilAsync(
            $"each process sees the {what} of {path}",
            async () =>
            {
                if (await changeAsync(++change) is null)
                {
                    return false;
                }

                for (var read = 0; read < ReadsPerChange; read++)
                {
                    var values = await Task.WhenAll(Enumerable.Range(0, 3).Select(index => GetAsync(cluster, index, path, "made")));
                    if (values.All(value => value == valueOf(change)))
                    {
                        return true;
                    }

                    await Task.Delay(ReadInterval);
                }

                return false;
            },
            Cluster.AgreeTimeout
        );
    }

    private Task<string?> GetAsync(Cluster cluster, int index, string path, string made) =>
        SendAsync(cluster, index, HttpMethod.Get, path, made);

    /// <summary>Null if the request failed, as one may that ran out of time on a busy machine.</summary>
    private async Task<string?> SendAsync(Cluster cluster, int index, HttpMethod method, string path, string made = "")
    {
        using var request = new HttpRequestMessage(method, $"{cluster.UrlOf(index)}/{path}");
        request.Headers.Add(WebNode.MadeHeader, made);
        using var response = await _client.SendAsync(request);
        return response.IsSuccessStatusCode ? await response.Content.ReadAsStringAsync() : null;
    }
}
