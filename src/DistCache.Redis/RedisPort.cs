using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using DistCache.Caches;
using DistCache.Transport;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis;

/// <summary>
/// The port for Redis clients. It has its own Kestrel server, separate from the application's server and from the peer port.
/// </summary>
internal sealed class RedisPort : IAsyncDisposable
{
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(2);

    private readonly WebApplication _application;
    private readonly IServer _server;
    private readonly ConcurrentDictionary<long, RedisClient> _clients = new();
    private ListenOptions? _listener;
    private long _lastId;

    private RedisPort(
        NodeEntrance node,
        IPEndPoint endPoint,
        RedisPortOptions options,
        ServerCertificate? fromFiles,
        TimeProvider applicationTime
    )
    {
        Options = options;
        Store = new NodeStore(node, applicationTime);
        Map = new ClusterMap(node, TimeProvider.System);
        Passwords = new PasswordCheck(options, node.Logger);
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions { ContentRootPath = AppContext.BaseDirectory });
        builder
            .WebHost.UseKestrelCore()
            .UseSockets(static sockets =>
            {
                // No command blocks, so it runs and is answered on the thread that has received it.
                sockets.UnsafePreferInlineScheduling = true;

                // Waiting for data first would cost two system calls per read. The price is a 4 KiB buffer for each idle connection.
                sockets.WaitForDataBeforeAllocatingBuffer = false;
            });
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(endPoint, listener =>
            {
                _listener = listener;
                if (options.Certificate is { } certificate)
                {
                    listener.UseHttps(certificate);
                }
                else if (fromFiles is not null)
                {
                    listener.UseHttps(
                        new TlsHandshakeCallbackOptions
                        {
                            OnConnection = _ => new(new SslServerAuthenticationOptions { ServerCertificateContext = fromFiles.Current }),
                        }
                    );
                }

                listener.Run(ServeAsync);
            }));
        _application = builder.Build();
        _server = _application.Services.GetRequiredService<IServer>();
    }

    public RedisPortOptions Options { get; }

    public NodeStore Store { get; }

    public ClusterMap Map { get; }

    public PasswordCheck Passwords { get; }

    public int Connections => _clients.Count;

    public int Port => _listener?.IPEndPoint?.Port ?? 0;

    /// <exception cref="IOException">The port cannot be opened.</exception>
    public static async Task<RedisPort> StartAsync(
        NodeEntrance node,
        IPEndPoint endPoint,
        RedisPortSettings settings,
        ServerCertificate? certificate,
        TimeProvider applicationTime,
        CancellationToken cancellationToken
    )
    {
        var port = await CreateAsync(node, endPoint, settings.Options, certificate, applicationTime).ConfigureAwait(false);
        try
        {
            await port._server.StartAsync(new NoHttp(), cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await port._application.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        port.Map.Start(settings.AdvertiseFor(port.Port), endPoint.Address, port.Port);
        return port;
    }

    public int CountSubscribers(string channel) => _clients.Values.Count(client => client.IsSubscribed(channel));

    public async ValueTask DisposeAsync()
    {
        await Map.WithdrawAsync(_clients.Values.Any(static client => client.KnowsCluster)).ConfigureAwait(false);
        await Map.DisposeAsync().ConfigureAwait(false);
        using var timeout = new CancellationTokenSource(StopTimeout);
        await _server.StopAsync(timeout.Token).ConfigureAwait(false);
        await _application.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>
    /// Creates the port outside the caller's execution context. Otherwise tools that look for the application's host builder would find the
    /// port's builder.
    /// </summary>
    private static Task<RedisPort> CreateAsync(
        NodeEntrance node,
        IPEndPoint endPoint,
        RedisPortOptions options,
        ServerCertificate? certificate,
        TimeProvider applicationTime
    )
    {
        using (ExecutionContext.SuppressFlow())
        {
            return Task.Run(() => new RedisPort(node, endPoint, options, certificate, applicationTime), CancellationToken.None);
        }
    }

    private async Task ServeAsync(ConnectionContext connection)
    {
        var client = new RedisClient(connection, this, Interlocked.Increment(ref _lastId));
        _clients[client.Id] = client;
        try
        {
            if (_clients.Count <= Options.MaximumConnections)
            {
                await client.RunAsync().ConfigureAwait(false);
            }
        }
        finally
        {
            _clients.TryRemove(client.Id, out _);
        }
    }

    /// <summary>Kestrel requires an HTTP application, but no connection ever reaches it.</summary>
    private sealed class NoHttp : IHttpApplication<int>
    {
        public int CreateContext(IFeatureCollection contextFeatures) => 0;

        public Task ProcessRequestAsync(int context) => Task.CompletedTask;

        public void DisposeContext(int context, Exception? exception) { }
    }
}
