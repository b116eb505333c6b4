using System.Net;
using System.Net.Sockets;
using NUnit.Framework;

namespace DistCache.TestHarness;

/// <summary>A real HAProxy on a free loopback port.</summary>
public sealed class HaProxy : IAsyncDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-haproxy-");
    private readonly ChildProcess _process;

    private HaProxy(string program, string bindOptions, string[] lines)
    {
        var file = Path.Combine(_folder.FullName, "haproxy.cfg");
        File.WriteAllText(
            file,
            $"""
            global
              nbthread 1
              maxconn 200
            listen distcache
              bind {Address} {bindOptions}
              timeout connect 5s
              timeout client 1h
              timeout server 1h
              retries 0
              {string.Join("\n  ", lines)}

            """
        );
        _process = ChildProcess.Start(program, ["-db", "-f", file]);
    }

    public int Port { get; } = FreePorts.Take();

    public string Address => $"127.0.0.1:{Port}";

    /// <summary>HTTP mode before one node. It puts the streams of all callers on one connection, as a sidecar does.</summary>
    /// <param name="node">The address of the node.</param>
    /// <param name="rule">A further line of the configuration.</param>
    public static Task<HaProxy> StartAsync(string node, string rule = "") =>
        LaunchAsync("proto h2", ["mode http", "option http-no-delay", "http-reuse always", rule, $"server node {node} proto h2"]);

    /// <summary>TCP mode. Each connection goes to the next of these addresses.</summary>
    public static Task<HaProxy> BalanceAsync(IEnumerable<string> nodes) =>
        LaunchAsync("", ["mode tcp", "balance roundrobin", .. nodes.Select(static (node, i) => $"server node{i} {node}")]);

    private static async Task<HaProxy> LaunchAsync(string bindOptions, string[] lines)
    {
        var proxy = new HaProxy(Programs.Require("haproxy", "/usr/sbin"), bindOptions, lines);
        try
        {
            await Wait.UntilAsync(proxy.ListensAsync, "HAProxy listens");
            return proxy;
        }
        catch
        {
            await proxy.DisposeAsync();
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
            await client.ConnectAsync(IPAddress.Loopback, Port);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
