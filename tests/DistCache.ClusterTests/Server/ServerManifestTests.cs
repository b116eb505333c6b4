using System.Text.RegularExpressions;

namespace DistCache.ClusterTests;

/// <summary>
/// Starts three servers with the variables of the files in samples/Server, each in a network namespace of its own. The test supplies what
/// the orchestrator would: the addresses of the seeds, the volumes, the pods' names and the secrets.
/// </summary>
[Parallelizable]
internal sealed class ServerManifestTests : ServerTest
{
    private static readonly int[] Hosts = [0, 1, 2];
    private static readonly string RandomSecret = DistCacheSecrets.Create();

    [TestCase("statefulset.yaml")]
    [TestCase("compose.yaml", Category = "Extended")]
    public async Task Servers_WithTheVariablesOfAManifest_KeepTheirEntriesWhenAllRestart(string manifest)
    {
        SwitchedNetwork.Require();
        var redisCli = Programs.Require("redis-cli");
        using var network = new SwitchedNetwork(Hosts.Length);
        string[] keys = [.. Enumerable.Range(0, 100).Select(static number => $"key{number}")];

        var servers = await StartAllAsync(network, manifest);
        Assert.That(await RedisAsync($"mset {string.Join(' ', keys.Select(static key => $"{key} {key}"))}"), Is.EqualTo(["OK"]));
        await Task.WhenAll(servers.Select(static server => server.StopAsync()));
        await StartAllAsync(network, manifest);
        Assert.That(await RedisAsync($"mget {string.Join(' ', keys)}"), Is.EqualTo(keys));

        async Task<string[]> RedisAsync(string command)
        {
            (Command, Variables["REDISCLI_AUTH"]) = ([.. network.LauncherOf(0), redisCli], RandomSecret);
            return (await RunAsync($"-h {SwitchedNetwork.AddressOf(1)} {command}")).TrimEnd().Split('\n');
        }
    }

    private async Task<ServerProcess[]> StartAllAsync(SwitchedNetwork network, string manifest)
    {
        var servers = await Task.WhenAll(
            Hosts.Select(host =>
            {
                Enter(network, manifest, host);
                return ServeAsync();
            })
        );
        foreach (var host in Hosts)
        {
            Enter(network, manifest, host);
            await Wait.UntilAsync(IsSettledAsync, $"the server {host} is healthy and sees all owners");
        }

        return servers;
    }

    /// <summary>The command is the container's health check. It fails while a server with open ports waits for entries to move.</summary>
    private async Task<bool> IsSettledAsync()
    {
        var result = await Start("status --json").WaitForExitAsync();
        return !result.Errors.Contains(" is not ready. ", StringComparison.Ordinal)
            && ServerProcess.IsSettled(result.EnsureSuccess().Output, Hosts.Length);
    }

    /// <summary>Lets the next commands run as in one of the containers.</summary>
    private void Enter(SwitchedNetwork network, string manifest, int host)
    {
        Command = [.. network.LauncherOf(host), .. BuiltCommand];
        Variables.Clear();
        Variables["DistCache__Replication__Timeout"] = "10s";
        var text = string.Concat(
            new[] { "Dockerfile", manifest }.Select(static name => File.ReadAllText(RepositoryRoot.Combine("samples", "Server", name)))
        );
        foreach (Match match in Regex.Matches(text, @"(DistCache__\w+)(?:=|: |, value: |, valueFrom: )(.*)"))
        {
            var (name, value) = (match.Groups[1].Value, match.Groups[2].Value.Trim(' ', '"', '{', '}'));
            Variables[name] = value.Split(':') switch
            {
                [['$', ..] or "secretKeyRef", ..] => RandomSecret,
                ["fieldRef", ..] => $"distcache-{host}",
                [['/', ..]] => $"volume{host}{value}",
                [.., var port] when name == "DistCache__Cluster__Seeds" => string.Join(
                    ',',
                    Hosts.Select(seed => $"{SwitchedNetwork.AddressOf(seed)}:{port}")
                ),
                _ => value,
            };
        }
    }
}
