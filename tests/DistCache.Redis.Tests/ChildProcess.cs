using System.ComponentModel;
using System.Diagnostics;

namespace DistCache.Redis.Tests;

/// <summary>A program that a test has started. The test is ignored where the program is not installed.</summary>
internal sealed class ChildProcess : IDisposable
{
    private readonly Process _process;

    public ChildProcess(string program, params string[] arguments)
    {
        try
        {
            _process = Process.Start(
                new ProcessStartInfo(program, arguments)
                {
                    RedirectStandardInput = true,
                    RedirectStandardOutput = true,
                    RedirectStandardError = true,
                }
            )!;
        }
        catch (Win32Exception)
        {
            throw new IgnoreException($"{program} is not installed.");
        }
    }

    /// <summary>Starts a script of tests/redis-js.</summary>
    public static ChildProcess StartScript(string name, params string[] arguments)
    {
        var scripts = Path.Combine(FindTests(), "redis-js");
        return Directory.Exists(Path.Combine(scripts, "node_modules", "ioredis"))
            ? new ChildProcess("node", [Path.Combine(scripts, name), .. arguments])
            : throw new IgnoreException("ioredis is not installed: run \"npm ci --ignore-scripts\" in tests/redis-js.");
    }

    /// <summary>Runs a program to its end, and returns what it prints.</summary>
    public static async Task<string> RunAsync(string program, string[] arguments, CancellationToken token)
    {
        using var process = new ChildProcess(program, arguments);
        return await process.ReadToEndAsync(token);
    }

    public static string FindTests()
    {
        var folder = new DirectoryInfo(AppContext.BaseDirectory);
        while (!File.Exists(Path.Combine(folder.FullName, "DistCache.sln")))
        {
            folder = folder.Parent!;
        }

        return Path.Combine(folder.FullName, "tests");
    }

    /// <summary>The next line; the program's errors if it has ended.</summary>
    public async Task<string> ReadLineAsync(CancellationToken token) =>
        await _process.StandardOutput.ReadLineAsync(token) ?? await ReadToEndAsync(token);

    /// <summary>Ends the program's input, and returns the rest of what it prints.</summary>
    public async Task<string> ReadToEndAsync(CancellationToken token)
    {
        _process.StandardInput.Close();
        var output = await Task.WhenAll(_process.StandardOutput.ReadToEndAsync(token), _process.StandardError.ReadToEndAsync(token));
        await _process.WaitForExitAsync(token);
        return string.Concat(output);
    }

    public void Kill()
    {
        _process.Kill();
        _process.WaitForExit();
    }

    public void Dispose()
    {
        Kill();
        _process.Dispose();
    }
}
