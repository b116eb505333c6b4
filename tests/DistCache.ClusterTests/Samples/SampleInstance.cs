using System.Diagnostics;
using System.Net;
using System.Text;

namespace DistCache.ClusterTests;

/// <summary>One process of <see cref="ReadmeSample"/>, with a home directory of its own, as a container has; it is configured by its environment only.</summary>
internal sealed class SampleInstance : IAsyncDisposable
{
    /// <summary>For its start, and for its end: how long they take is not what is tested.</summary>
    public static readonly TimeSpan Patience = TimeSpan.FromMinutes(2);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private const string Announcement = "Now listening on: ";
    private const int StartAttempts = 5;

    private readonly DirectoryInfo _home = Directory.CreateTempSubdirectory("distcache-home-");
    private readonly TaskCompletionSource<string> _url = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly StringBuilder _log = new();
    private readonly Process _process;
    private readonly Task _reading;

    private SampleInstance(ReadmeSample sample, string keyFolder, string address, string seed)
    {
        Address = address;
        _process = Process.Start(
            new ProcessStartInfo(DotNet.Program, [sample.Assembly])
            {
                WorkingDirectory = sample.ContentRoot,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                Environment =
                {
                    ["HOME"] = _home.FullName,
                    ["ASPNETCORE_URLS"] = "http://127.0.0.1:0",
                    ["KeyFolder"] = keyFolder,
                    ["DistCache__Cluster__Listen"] = address,
                    ["DistCache__Cluster__Seeds__0"] = seed,
                    ["Logging__LogLevel__Microsoft.AspNetCore"] = "Warning",
                },
            }
        )!;
        _reading = ReadLogsAsync();
    }

    /// <summary>Where peers reach it.</summary>
    public string Address { get; }

    /// <summary>Where browsers reach it.</summary>
    public string Url { get; private set; } = "";

    /// <summary>All that it logged.</summary>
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

    /// <summary>Ends when it serves browsers.</summary>
    /// <param name="sample">What it runs.</param>
    /// <param name="keyFolder">Where all instances have the keys that protect the session cookie.</param>
    /// <param name="first">The instance that it joins; null if it is the first.</param>
    public static async Task<SampleInstance> StartAsync(ReadmeSample sample, string keyFolder, SampleInstance? first = null)
    {
        for (var attempt = 1; ; attempt++)
        {
            var address = $"127.0.0.1:{Cluster.FreePorts(1)[0]}";
            var instance = new SampleInstance(sample, keyFolder, address, first?.Address ?? address);
            try
            {
                instance.Url = await instance._url.Task.WaitAsync(Patience);
                return instance;
            }
            catch (Exception e) when (e is NodeGoneException or TimeoutException)
            {
                await instance.DisposeAsync();

                // Another process may have taken the port after this one let go of it.
                if (attempt == StartAttempts || !instance.Log.Contains(" in use", StringComparison.OrdinalIgnoreCase))
                {
                    throw new NodeGoneException($"The sample does not serve. {e.Message}{Environment.NewLine}{instance.Log}");
                }
            }
        }
    }

    /// <summary>
    /// A request that ran out of time in the cache, as one may on a busy machine, is answered with an error, and the visitor tries again. A wrong answer counts.
    /// </summary>
    public static async Task<string> AskAsync(Func<Task<HttpResponseMessage>> request)
    {
        for (var clock = Stopwatch.StartNew(); ; )
        {
            using var response = await request();
            if (response.StatusCode != HttpStatusCode.InternalServerError || clock.Elapsed > Patience)
            {
                return await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync();
            }

            await Task.Delay(RetryDelay);
        }
    }

    /// <summary>SIGKILL; nothing happens if it has ended already.</summary>
    public async Task KillAsync()
    {
        _process.Kill();
        using var timeout = new CancellationTokenSource(Patience);
        await _process.WaitForExitAsync(timeout.Token);
        await _reading;
    }

    public async ValueTask DisposeAsync()
    {
        await KillAsync();
        _process.Dispose();
        _home.Delete(recursive: true);
    }

    private async Task ReadLogsAsync()
    {
        await Task.WhenAll(ReadAsync(_process.StandardOutput), ReadAsync(_process.StandardError));
        _url.TrySetException(new NodeGoneException("The process has ended."));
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

            if (line.IndexOf(Announcement, StringComparison.Ordinal) is >= 0 and var start)
            {
                _url.TrySetResult(line[(start + Announcement.Length)..].Trim());
            }
        }
    }
}
