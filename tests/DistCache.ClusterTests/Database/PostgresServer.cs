using System.Diagnostics;
using Npgsql;

namespace DistCache.ClusterTests;

/// <summary>A PostgreSQL server of a test's own, on loopback, with its data in a temporary folder.</summary>
internal sealed class PostgresServer : IAsyncDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(1);

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-postgres-");
    private Process? _process;

    private PostgresServer() { }

    public string Connection { get; private set; } = "";

    /// <summary>Ends the test as ignored where PostgreSQL is not installed.</summary>
    public static async Task<PostgresServer> StartAsync()
    {
        var programs = FindPrograms();
        var server = new PostgresServer();
        try
        {
            await server.StartAsync(programs);
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_process is { HasExited: false } running)
        {
            // The server's other processes end when they see that the first one has gone.
            running.Kill(entireProcessTree: true);
            await running.WaitForExitAsync();
        }

        _process?.Dispose();
        for (var attempt = 1; _folder.Exists; attempt++, _folder.Refresh())
        {
            try
            {
                _folder.Delete(recursive: true);
            }
            catch (IOException) when (attempt < 100)
            {
                await Task.Delay(50);
            }
        }
    }

    private static string FindPrograms()
    {
        var debian = Directory.Exists("/usr/lib/postgresql")
            ? Directory.GetDirectories("/usr/lib/postgresql").Select(static version => Path.Combine(version, "bin"))
            : [];
        var path = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(Path.PathSeparator);
        var found = debian
            .Concat(path)
            .FirstOrDefault(static folder => File.Exists(Path.Combine(folder, "initdb")) && File.Exists(Path.Combine(folder, "postgres")));
        if (found is null)
        {
            Assert.Ignore("PostgreSQL is not installed: with Debian, \"apt-get install postgresql\".");
        }

        return found;
    }

    private async Task StartAsync(string programs)
    {
        // PostgreSQL does not run as root.
        string[] user = Environment.IsPrivilegedProcess ? ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--"] : [];
        if (user.Length > 0)
        {
            var (owned, problem) = await DotNet.RunAsync("chown", ["postgres", _folder.FullName]);
            Assert.That(owned, Is.Zero, problem);
        }

        var data = Path.Combine(_folder.FullName, "data");
        string[] initialize =
        [
            .. user,
            Path.Combine(programs, "initdb"),
            "-D",
            data,
            "-A",
            "trust",
            "-U",
            "postgres",
            "--no-sync",
            "--locale=C",
            "--encoding=UTF8",
        ];
        var (exitCode, output) = await DotNet.RunAsync(initialize[0], initialize[1..]);
        Assert.That(exitCode, Is.Zero, output);

        for (var attempt = 1; ; attempt++)
        {
            // Another program may take the port in between.
            var port = Cluster.FreePorts(1)[0];
            string[] words =
            [
                .. user,
                Path.Combine(programs, "postgres"),
                "-D",
                data,
                "-h",
                "127.0.0.1",
                "-p",
                $"{port}",
                "-k",
                _folder.FullName,
                "-F",
                "-c",
                "max_connections=200",
            ];
            _process = Process.Start(new ProcessStartInfo(words[0], words[1..]) { RedirectStandardError = true })!;
            _process.ErrorDataReceived += static (_, _) => { };
            _process.BeginErrorReadLine();
            Connection = $"Host=127.0.0.1;Port={port};Username=postgres;Database=postgres;Timeout=5;Command Timeout=10";
            if (await AnswersAsync())
            {
                return;
            }

            Assert.That(attempt, Is.LessThan(3), "PostgreSQL does not start.");
        }
    }

    private async Task<bool> AnswersAsync()
    {
        await using var source = NpgsqlDataSource.Create(Connection);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < Patience && !_process!.HasExited; )
        {
            try
            {
                await using var connection = await source.OpenConnectionAsync();
                return true;
            }
            catch (NpgsqlException)
            {
                await Task.Delay(50);
            }
        }

        return false;
    }
}
