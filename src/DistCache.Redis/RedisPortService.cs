using System.Net;
using System.Net.Sockets;
using DistCache.Caches;
using DistCache.Protocol;
using DistCache.Transport;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Redis;

/// <summary>Opens the port when the node has joined, and closes it before the node leaves. Without settings it does nothing.</summary>
internal sealed partial class RedisPortService(
    NodeEntrance node,
    NodePorts shared,
    TimeProvider applicationTime,
    RedisPortSettings? settings,
    Func<bool> opensHere
) : IHostedLifecycleService, IAsyncDisposable, IDisposable
{
    private readonly CancellationTokenSource _closing = new();
    private RedisPort? _port;

    /// <summary>The open port; 0 before the start.</summary>
    public int Port => _port?.Port ?? 0;

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        if (settings is not var (listen, options) || !opensHere())
        {
            return;
        }

        node.MarkUsed();
        var addresses = IPAddress.TryParse(listen.Host, out var parsed)
            ? [parsed]
            : ListeningSockets.FindLoopbacks(listen.Host)
                ?? (await Dns.GetHostAddressesAsync(listen.Host, cancellationToken).ConfigureAwait(false))[..1];
        if (!addresses.All(IPAddress.IsLoopback) && options.Password is null)
        {
            throw new InvalidOperationException(
                $"The Redis port {listen} accepts connections from other machines, and no password is set. "
                    + $"Set RedisPortOptions.Password, or listen on 127.0.0.1."
            );
        }

        var certificate = LoadCertificate(options);
        if (options.SingleServer)
        {
            await shared.ScriptExchange.StartAsync().WaitAsync(cancellationToken).ConfigureAwait(false);
        }

        var last = listen.FirstPort + listen.Count - 1;
        for (var port = listen.FirstPort; _port is null; port++)
        {
            try
            {
                _port = RedisPort.Start(node, shared, ListeningSockets.Open(addresses, port), settings, certificate, applicationTime);
            }
            catch (SocketException exception)
            {
                // Another instance has the port, or Windows has reserved it. The next one may be free.
                if (port == last)
                {
                    throw new IOException($"DistCache cannot listen on {listen} (AddDistCacheRedisPort): {exception.Message}", exception);
                }
            }
        }

        certificate?.Watch(_closing.Token);
        var isEncrypted = certificate is not null || options.Certificate is not null;
        LogOpen(node.Logger, new PeerAddress(listen.Host, _port.Port), isEncrypted ? "with TLS" : "without TLS");
    }

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => DisposeAsync().AsTask();

    public Task StopAsync(CancellationToken cancellationToken) => DisposeAsync().AsTask();

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _port, null) is { } port)
        {
            await _closing.CancelAsync().ConfigureAwait(false);
            await port.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>A copy of the host's container may be disposed synchronously. It normally has no port, so this does not block.</summary>
    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    private ServerCertificate? LoadCertificate(RedisPortOptions options)
    {
        var files = new TlsOptions
        {
            CertificatePath = options.CertificatePath,
            KeyPath = options.KeyPath,
            Password = options.CertificatePassword,
            NameOf = static name =>
                $"RedisPortOptions.{(name == nameof(TlsOptions.Password) ? nameof(options.CertificatePassword) : name)}",
        };
        return files.CertificatePath is null ? null : new ServerCertificate(files, TimeProvider.System, node.Logger);
    }

    [LoggerMessage(901, LogLevel.Information, "The Redis port listens on {Address}, {Encryption}.")]
    private static partial void LogOpen(ILogger logger, PeerAddress address, string encryption);
}
