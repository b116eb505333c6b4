namespace DistCache.Redis.Tests;

/// <summary>A real redis-server on loopback, from the system's packages.</summary>
internal sealed class RedisServer(ChildProcess process, int port, Version version) : IAsyncDisposable
{
    public int Port => port;

    public Version Version => version;

    public bool IsNewerThan70 => version >= new Version(7, 1);

    /// <summary>Skips the test where it is not installed.</summary>
    public static async Task<RedisServer> StartAsync()
    {
        var port = FreePorts.Take();
        var process = ChildProcess.Start(
            Programs.Require("redis-server"),
            ["--port", $"{port}", "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"],
            // SORT compares texts by the locale.
            new ProcessOptions { Environment = { ["LC_ALL"] = "C" } }
        );
        try
        {
            var version = Version.Parse((await process.ReadAfterAsync(" version=")).Split(',')[0]);
            await process.ReadAfterAsync("Ready to accept connections");
            return new RedisServer(process, port, version);
        }
        catch
        {
            await process.DisposeAsync();
            throw;
        }
    }

    public ValueTask DisposeAsync() => process.DisposeAsync();
}
