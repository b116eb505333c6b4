using System.Net;
using DistCache.Caches;
using DistCache.Protocol;
using Microsoft.Extensions.Hosting;

namespace DistCache.Redis;

/// <summary>Opens the port when the node has joined, and closes it before the node leaves.</summary>
internal sealed class RedisPortService(NodeEntrance node, TimeProvider applicationTime, PeerAddress listen, RedisPortOptions options)
    : IHostedLifecycleService,
        IAsyncDisposable
{
    private RedisPort? _port;

    /// <summary>The open port; 0 before the start.</summary>
    public int Port => _port?.Port ?? 0;

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        node.MarkUsed();
        var endPoint = new IPEndPoint(
            IPAddress.TryParse(listen.Host, out var address)
                ? address
                : (await Dns.GetHostAddressesAsync(listen.Host, cancellationToken).ConfigureAwait(false))[0],
            listen.Port
        );
        if (!IPAddress.IsLoopback(endPoint.Address) && options.Password is null)
        {
            throw new InvalidOperationException(
                $"The Redis port {listen} accepts connections from other machines, and no password is set. "
                    + $"Set RedisPortOptions.Password, or listen on 127.0.0.1."
            );
        }

        try
        {
            _port = await RedisPort.StartAsync(node, endPoint, options, applicationTime, cancellationToken).ConfigureAwait(false);
        }
        catch (IOException exception)
        {
            throw new IOException($"DistCache cannot listen on {listen} (AddDistCacheRedisPort): {exception.Message}", exception);
        }
    }

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => DisposeAsync().AsTask();

    public Task StopAsync(CancellationToken cancellationToken) => DisposeAsync().AsTask();

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _port, null) is { } port)
        {
            await port.DisposeAsync().ConfigureAwait(false);
        }
    }
}
