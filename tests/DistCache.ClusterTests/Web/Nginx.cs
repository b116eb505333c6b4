using System.Net.Sockets;

namespace DistCache.ClusterTests;

/// <summary>A real nginx with its default buffering, which serves one application below <c>/ops/</c>.</summary>
internal sealed class Nginx : IAsyncDisposable
{
    private readonly DirectoryInfo _folder;
    private readonly ChildProcess _process;
    private readonly int _port = FreePorts.Take();

    private Nginx(string program, string application)
    {
        _folder = Directory.CreateTempSubdirectory("distcache-nginx-");
        string[] temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        File.WriteAllText(
            Path.Combine(_folder.FullName, "nginx.conf"),
            $$"""
            daemon off;
            master_process off;
            pid nginx.pid;
            events {}
            http {
                access_log off;
                {{string.Concat(temporary.Select(static name => $"{name}_temp_path {name}; "))}}
                server {
                    listen 127.0.0.1:{{_port}};
                    location /ops/ { proxy_pass {{application}}/; }
                }
            }
            """
        );
        _process = ChildProcess.Start(program, ["-p", _folder.FullName, "-c", "nginx.conf", "-e", "stderr"]);
    }

    public string Url => $"http://127.0.0.1:{_port}/ops";

    public static async Task<Nginx> StartAsync(string application)
    {
        var nginx = new Nginx(Programs.Require("nginx", "/usr/sbin"), application);
        try
        {
            await Wait.UntilAsync(nginx.ListensAsync, "nginx listens");
            return nginx;
        }
        catch
        {
            await nginx.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _process.DisposeAsync();
        _folder.Delete(recursive: true);
    }

    private async Task<bool> ListensAsync()
    {
        Assert.That(_process.HasExited, Is.False, () => _process.Log);
        try
        {
            using var client = new TcpClient();
            await client.ConnectAsync("127.0.0.1", _port);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
