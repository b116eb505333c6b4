using System.Collections.Concurrent;
using DistCache.Redis.Tests;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Locking.Distributed.Redis;

namespace DistCache.Integrations.Tests;

/// <summary>Proves that the shared cases describe FusionCache with its Redis packages.</summary>
[Category("Processes")]
internal sealed class RedisFusionCacheTests : FusionCacheCases
{
    private readonly ConcurrentBag<IConnectionMultiplexer> _connections = [];
    private RedisServer? _server;
    private Task<IConnectionMultiplexer> _shared = null!;

    [OneTimeSetUp]
    public async Task StartRedisAsync()
    {
        _server = await RedisServer.StartAsync();
        await (_shared = ConnectAsync());
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        // A backplane with an open connection blocks a thread of the pool to unsubscribe. All of them together would starve other tests.
        await Task.WhenAll(_connections.Select(static connection => connection.DisposeAsync().AsTask()));
        DisposeCaches();
        if (_server is not null)
        {
            await _server.DisposeAsync();
        }
    }

    protected override async Task<FusionInstance> CreateAsync(int instance, string name, Action<IFusionCacheBuilder> configure)
    {
        // The locker connects in the background, and locks nothing until then. Its asynchronous call waits for the connection.
        var locker = new RedisDistributedLocker(new RedisDistributedLockerOptions { ConnectionMultiplexerFactory = () => _shared });
        await using var first = (IAsyncDisposable?)await locker.AcquireLockAsync(name, "", "", "", Calls.NewName(), default, null, default);
        var subscriber = await ConnectAsync();
        var secondLevel = new RedisCache(new RedisCacheOptions { ConnectionMultiplexerFactory = () => _shared });
        return await Calls.BlockAsync(() =>
            new FusionInstance(name, secondLevel, builder =>
                configure(
                    builder
                        .WithOptions(static options => options.WaitForInitialBackplaneSubscribe = true)
                        .WithStackExchangeRedisBackplane(options =>
                            options.ConnectionMultiplexerFactory = () => Task.FromResult(subscriber)
                        )
                        .WithDistributedLocker(locker)
                )
            )
        );
    }

    private async Task<IConnectionMultiplexer> ConnectAsync()
    {
        var connection = await ConnectionMultiplexer.ConnectAsync($"127.0.0.1:{_server!.Port}");
        _connections.Add(connection);
        return connection;
    }
}
