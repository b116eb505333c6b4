using System.Diagnostics;
using System.Text;

namespace DistCache.ClusterTests;

/// <summary>samples/WebApp with its three instances. It is told to stop when its input ends, and so also if this process is killed.</summary>
internal sealed class Shop : IAsyncDisposable
{
    private const string Announcement = "The shop is open: ";

    /// <summary>For its start and its end.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(2);

    private readonly StringBuilder _log = new();
    private readonly TaskCompletionSource<string> _url = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Process _process;
    private readonly Task _reading;

    /// <param name="arguments">Settings, such as <c>--WriteBehind=true</c>.</param>
    public Shop(params string[] arguments)
    {
        // The last folders are the same for all projects: bin/Release/net10.0.
        var output = Path.GetRelativePath(
            Path.Combine(DotNet.FindRepository(), "tests", "DistCache.ClusterTests"),
            AppContext.BaseDirectory
        );
        var program = Path.Combine(DotNet.FindRepository(), "samples", "WebApp", output, "WebApp.dll");
        string[] words =
        [
            "-c",
            "\"$@\" & read -r _; kill -TERM $!; wait $!",
            "sh",
            DotNet.Program,
            program,
            "--urls",
            "http://127.0.0.1:0",
            .. arguments,
        ];
        _process = Process.Start(
            new ProcessStartInfo("sh", words)
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                RedirectStandardError = true,

                // On a busy machine the instances wait longer for each other.
                Environment = { ["DistCache__Replication__Timeout"] = "00:00:20" },
            }
        )!;
        _reading = ReadLogsAsync();
    }

    /// <summary>All that it wrote.</summary>
    public string Log
    {
        get
        {
            lock (_log)
            {
                return _log.ToString();
            }
        }
    }

    public async Task<string> WaitForUrlAsync() => await _url.Task.WaitAsync(Patience);

    public async ValueTask DisposeAsync()
    {
        _process.StandardInput.Close();
        using var timeout = new CancellationTokenSource(Patience);
        try
        {
            await _process.WaitForExitAsync(timeout.Token);
            await _reading;
        }
        catch (OperationCanceledException)
        {
            _process.Kill(entireProcessTree: true);
        }

        _process.Dispose();
    }

    private async Task ReadLogsAsync()
    {
        await Task.WhenAll(ReadAsync(_process.StandardOutput), ReadAsync(_process.StandardError));
        _url.TrySetException(new NodeGoneException($"The shop has closed.{Environment.NewLine}{Log}"));
        _ = _url.Task.Exception;
    }

    private async Task ReadAsync(StreamReader output)
    {
        while (await output.ReadLineAsync() is { } line)
        {
            lock (_log)
            {
                _log.AppendLine(line);
            }

            if (line.StartsWith(Announcement, StringComparison.Ordinal))
            {
                _url.TrySetResult(line[Announcement.Length..].Split(' ')[0]);
            }
        }
    }
}
