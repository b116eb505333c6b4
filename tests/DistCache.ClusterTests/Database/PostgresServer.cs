using Npgsql;

namespace DistCache.ClusterTests;

/// <summary>A PostgreSQL server of a test's own, on loopback, with its data in a temporary folder.</summary>
internal sealed class PostgresServer : IAsyncDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-postgres-");
    private ChildProcess? _process;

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
        if (_process is not null)
        {
            // The server's other processes inherit its output, so this also waits until they have ended.
            await _process.DisposeAsync();
        }

        _folder.Delete(recursive: true);
    }

    private static string FindPrograms()
    {
        var debian = Directory.Exists("/usr/lib/postgresql")
            ? Directory.GetDirectories("/usr/lib/postgresql").Select(static version => Path.Combine(version, "bin"))
            : [];
        var postgres = Programs.Require("postgres", debian);
        return Path.GetDirectoryName(postgres)!;
    }

    private async Task StartAsync(string programs)
    {
        // PostgreSQL does not run as root.
        string[] user = Environment.IsPrivilegedProcess ? ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--"] : [];
        if (user.Length > 0)
        {
            (await ChildProcess.RunAsync("chown", ["postgres", _folder.FullName])).EnsureSuccess();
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
        (await ChildProcess.RunAsync(initialize[0], initialize[1..])).EnsureSuccess();

        var port = FreePorts.Take();
        string[] settings = ["-h", "127.0.0.1", "-p", $"{port}", "-k", _folder.FullName, "-F", "-c", "max_connections=200"];
        string[] words = [.. user, Path.Combine(programs, "postgres"), "-D", data, .. settings];
        var process = _process = ChildProcess.Start(words[0], words[1..]);
        Connection = $"Host=127.0.0.1;Port={port};Username=postgres;Database=postgres;Timeout=5;Command Timeout=10";
        await using var source = NpgsqlDataSource.Create(Connection);
        await Wait.UntilAsync(() => AnswersAsync(source), "PostgreSQL answers", describe: () => Task.FromResult(process.Log));
    }

    private static async Task<bool> AnswersAsync(NpgsqlDataSource source)
    {
        try
        {
            await using var connection = await source.OpenConnectionAsync();
            return true;
        }
        catch (NpgsqlException)
        {
            return false;
        }
    }
}
