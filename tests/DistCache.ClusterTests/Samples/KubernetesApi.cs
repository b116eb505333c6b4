using System.Net.Http.Headers;
using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace DistCache.ClusterTests;

/// <summary>A real Kubernetes API server with its etcd, on loopback. It has no nodes, so it validates objects but runs no pod.</summary>
internal sealed class KubernetesApi : IAsyncDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-kubernetes-");
    private readonly Stack<ChildProcess> _processes = [];

    // The server makes a self-signed certificate when it starts.
    private readonly HttpClient _client = new(
        new HttpClientHandler { ServerCertificateCustomValidationCallback = HttpClientHandler.DangerousAcceptAnyServerCertificateValidator }
    );

    public async Task StartAsync()
    {
        var program = Programs.Require("kube-apiserver");
        var etcd = StartEtcd();
        var (port, token) = (FreePorts.Take(), RandomNumberGenerator.GetHexString(32));
        using var key = RSA.Create(2048);
        File.WriteAllText(PathOf("accounts.key"), key.ExportRSAPrivateKeyPem());
        File.WriteAllText(PathOf("tokens.csv"), $"{token},test,test,system:masters");
        var server = ChildProcess.Start(
            program,
            [
                $"--etcd-servers={etcd}",
                "--bind-address=127.0.0.1",
                "--advertise-address=127.0.0.1",
                "--endpoint-reconciler-type=none",
                $"--secure-port={port}",
                $"--cert-dir={PathOf("certificates")}",
                $"--token-auth-file={PathOf("tokens.csv")}",
                $"--service-account-key-file={PathOf("accounts.key")}",
                $"--service-account-signing-key-file={PathOf("accounts.key")}",
                $"--service-account-issuer=https://127.0.0.1:{port}",
                "--service-cluster-ip-range=192.0.2.0/24",
            ]
        );
        _processes.Push(server);
        _client.BaseAddress = new Uri($"https://127.0.0.1:{port}");
        _client.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Bearer", token);

        // The server creates its own Service once the namespace exists and it can allocate addresses.
        await Wait.UntilAsync(
            async () => await ExistsAsync("/readyz") && await ExistsAsync("/api/v1/namespaces/default/services/kubernetes"),
            "the API server is ready",
            TimeSpan.FromMinutes(3),
            () => Task.FromResult(server.Log)
        );
    }

    /// <summary>Sends one object as a dry run, and returns the server's error and warnings. A valid object has none.</summary>
    public async Task<string[]> ValidateAsync(string yaml)
    {
        var version = FieldOf(yaml, "apiVersion");
        var resource = $"{FieldOf(yaml, "kind").ToLowerInvariant()}s";
        var path = $"/{(version == "v1" ? "api" : "apis")}/{version}/namespaces/default/{resource}?dryRun=All&fieldValidation=Strict";
        using var content = new StringContent(yaml, new MediaTypeHeaderValue("application/yaml"));
        using var response = await _client.PostAsync(path, content);
        return response.IsSuccessStatusCode
            ? [.. response.Headers.Warning.Select(warning => warning.Text)]
            : [await response.Content.ReadAsStringAsync()];
    }

    public async ValueTask DisposeAsync()
    {
        _client.Dispose();
        foreach (var process in _processes)
        {
            await process.DisposeAsync();
        }

        _folder.Delete(recursive: true);
    }

    private static string FieldOf(string yaml, string name) =>
        Regex.Match(yaml, $@"^{name}: (\S+)", RegexOptions.Multiline).Groups[1].Value;

    private string StartEtcd()
    {
        var (clients, peers) = ($"http://127.0.0.1:{FreePorts.Take()}", $"http://127.0.0.1:{FreePorts.Take()}");
        string[] arguments =
        [
            $"--data-dir={PathOf("etcd")}",
            $"--listen-client-urls={clients}",
            $"--advertise-client-urls={clients}",
            $"--listen-peer-urls={peers}",
            $"--initial-advertise-peer-urls={peers}",
            $"--initial-cluster=default={peers}",
        ];
        _processes.Push(ChildProcess.Start(Programs.Require("etcd"), arguments));
        return clients;
    }

    private string PathOf(string name) => Path.Combine(_folder.FullName, name);

    private async Task<bool> ExistsAsync(string path)
    {
        try
        {
            using var response = await _client.GetAsync(path);
            return response.IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}
