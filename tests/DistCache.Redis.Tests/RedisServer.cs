using System.ComponentModel;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace DistCache.Redis.Tests;

/// <summary>A real redis-server on loopback, from the system's packages.</summary>
internal sealed class RedisServer : IDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    private readonly Process _process;

    private RedisServer(Process process, int port) => (_process, Port) = (process, port);

    public int Port { get; }

    /// <summary>Ends the test as ignored where it is not installed.</summary>
    public static async Task<RedisServer> StartAsync()
    {
        for (var attempt = 1; ; attempt++)
        {
            var port = FreePort();
            Process process;
            try
            {
                process = Process.Start(
                    new ProcessStartInfo("redis-server", $"--port {port} --bind 127.0.0.1 --save \"\" --appendonly no")
                    {
                        RedirectStandardOutput = true,
                    }
                )!;
            }
            catch (Win32Exception)
            {
                Assert.Ignore("redis-server is not installed: with Debian, \"apt-get install redis-server\".");
                throw;
            }

            process.OutputDataReceived += static (_, _) => { };
            process.BeginOutputReadLine();
            var server = new RedisServer(process, port);
            if (await server.AnswersAsync())
            {
                return server;
            }

            server.Dispose();
            Assert.That(attempt, Is.LessThan(3), "redis-server does not start.");
        }
    }

    public void Dispose()
    {
        if (!_process.HasExited)
        {
            _process.Kill();
            _process.WaitForExit();
        }

        _process.Dispose();
    }

    private static int FreePort()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        return ((IPEndPoint)listener.LocalEndpoint).Port;
    }

    private async Task<bool> AnswersAsync()
    {
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < Patience && !_process.HasExited; await Task.Delay(20))
        {
            try
            {
                using var client = await PlainClient.ConnectAsync(Port);
                return await client.AskAsync("PING") == "+PONG";
            }
            catch (SocketException) { }
        }

        return false;
    }
}
