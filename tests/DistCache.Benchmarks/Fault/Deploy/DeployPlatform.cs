using System.Diagnostics;
using System.Text.Json;
using DistCache.Benchmarks.Peers.Farm;

namespace DistCache.Benchmarks.Fault.Deploy;

/// <summary>A process of <see cref="DeployInstance"/>, and the relay that listens at its advertised address.</summary>
internal sealed record Pod(ChildProcess Process, DelayRelay Relay, string Address)
{
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(10);

    public async Task<T> AskAsync<T>(DeployOrder order)
    {
        Process.WriteLine(JsonSerializer.Serialize(order));
        return JsonSerializer.Deserialize<T>(await Process.ReadLineAsync(Patience))!;
    }

    public Task WaitUntilAsync(DeployOrder order) => Wait.UntilAsync(() => AskAsync<bool>(order), $"{order.Step} at {Address}", Patience);
}

/// <summary>Starts and stops instances as Kubernetes does. Each instance has a new name and a new address.</summary>
internal sealed class DeployPlatform(DeploySetup setup) : IAsyncDisposable
{
    private readonly string _secret = DistCacheSecrets.Create();
    private readonly List<Pod> _started = [];
    private readonly List<Pod> _running = [];

    /// <summary>A snapshot of the instances that were not told to stop, oldest first.</summary>
    public Pod[] Running => [.. _running];

    /// <summary>All traffic between instances so far, including calls and TLS.</summary>
    public long RelayedBytes => _started.Sum(static pod => pod.Relay.ReceivedBytes);

    /// <summary>Does not wait for the instance.</summary>
    public Pod Start()
    {
        var (port, relay) = (FreePorts.Take(), new DelayRelay(setup.Delay) { IsolatesConnections = true });
        var address = $"127.0.0.1:{relay.Forward(port)}";
        var seeds = string.Join(',', _running.Select(static pod => pod.Address).Append(address));
        string[] own = [$"index={_started.Count}", $"listen=127.0.0.1:{port}", $"advertise={address}", $"seeds={seeds}"];
        Dictionary<string, string?> environment = new() { ["KUBERNETES_SERVICE_HOST"] = "127.0.0.1", ["DOTNET_gcServer"] = "0" };
        var process = ThisProgram.Start(["fault", "deploy-instance", $"secret={_secret}", .. own, .. setup.Words], environment);
        Pod started = new(process, relay, address);
        _started.Add(started);
        _running.Add(started);
        return started;
    }

    /// <summary>Tells the instance to stop, and kills it after the grace period. Returns the time until it has ended.</summary>
    public async Task<TimeSpan> StopAsync(Pod pod, TimeSpan grace)
    {
        _running.Remove(pod);
        var clock = Stopwatch.StartNew();
        if (grace > TimeSpan.Zero)
        {
            pod.Process.CloseInput();
            await Task.WhenAny(pod.Process.WaitForExitAsync(Timeout.InfiniteTimeSpan), Task.Delay(grace));
        }

        await pod.Process.KillAsync();
        pod.Relay.Dispose();
        return clock.Elapsed;
    }

    /// <summary>Waits until just the running instances own slots, and all entries have their copies.</summary>
    public async Task SettleAsync()
    {
        foreach (var pod in _running)
        {
            await pod.WaitUntilAsync(new(DeployStep.IsSettled, Owners: _running.Count));
        }
    }

    public Task<T[]> AskAllAsync<T>(DeployOrder order) => Task.WhenAll(_running.Select(pod => pod.AskAsync<T>(order)));

    public async ValueTask DisposeAsync()
    {
        _started.ForEach(static pod => pod.Process.Kill());
        _started.ForEach(static pod => pod.Relay.Dispose());
        await Task.WhenAll(_started.Select(static pod => pod.Process.DisposeAsync().AsTask()));
    }
}
