namespace DistCache.ClusterTests;

/// <summary>samples/WebApp with its three instances. It is told to stop when its input ends, and so also if this process is killed.</summary>
internal sealed class Shop : IAsyncDisposable
{
    private const string StopAtEndOfInput = "\"$@\" & read -r _; kill -TERM $!; wait $!";

    private readonly ChildProcess _process;

    /// <param name="arguments">Settings, such as <c>--WriteBehind=true</c>.</param>
    public Shop(params string[] arguments)
    {
        string[] shop = [Programs.DotNet, TestRun.ShopProgram, "--urls", "http://127.0.0.1:0", .. arguments];

        // These tests are not about time limits.
        var options = new ProcessOptions { Environment = { ["DistCache__Replication__Timeout"] = "00:00:20" } };
        options.Environment["HOME"] = options.Environment["TMPDIR"] = Folder.FullName;
        _process = ChildProcess.Start("sh", ["-c", StopAtEndOfInput, "sh", .. shop], options);
    }

    /// <summary>Its home folder and its folder for temporary files, so all that it stores is in here.</summary>
    public DirectoryInfo Folder { get; } = Directory.CreateTempSubdirectory("shop-");

    /// <summary>All that it wrote.</summary>
    public string Log => _process.Log;

    public async Task<string> WaitForUrlAsync() => (await _process.ReadAfterAsync("The shop is open: ")).Split(' ')[0];

    public async ValueTask DisposeAsync()
    {
        try
        {
            _process.CloseInput();
            await _process.WaitForExitAsync();
        }
        finally
        {
            await _process.DisposeAsync();
            Folder.Delete(recursive: true);
        }
    }
}
