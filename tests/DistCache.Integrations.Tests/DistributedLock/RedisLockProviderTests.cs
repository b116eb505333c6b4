using DistCache.Redis.Tests;
using Medallion.Threading;
using Medallion.Threading.Redis;
using StackExchange.Redis;

namespace DistCache.Integrations.Tests;

/// <summary>Proves that the shared cases describe DistributedLock.Redis.</summary>
[Category("Processes")]
internal sealed class RedisLockProviderTests : LockProviderCases
{
    private readonly List<ConnectionMultiplexer> _connections = [];
    private RedisServer? _server;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _server = await RedisServer.StartAsync();
        Providers = [(await AddInstanceAsync()).Provider, (await AddInstanceAsync()).Provider, (await AddInstanceAsync()).Provider];
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        _connections.ForEach(static connection => connection.Dispose());
        if (_server is not null)
        {
            await _server.DisposeAsync();
        }
    }

    protected override async Task<(IDistributedLockProvider Provider, Func<Task> Disconnect)> AddInstanceAsync()
    {
        var connection = await ConnectionMultiplexer.ConnectAsync($"127.0.0.1:{_server!.Port}");
        _connections.Add(connection);

        // An attempt that takes longer than Expiry minus MinValidityTime returns null. By default that would be 0.4 s here.
        var provider = new RedisDistributedSynchronizationProvider(connection.GetDatabase(), static options =>
            options.Expiry(Lease).MinValidityTime(Lease / 4).BusyWaitSleepTime(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(50))
        );
        return (provider, () => connection.CloseAsync());
    }
}
