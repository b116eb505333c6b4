using StackExchange.Redis;

namespace DistCache.Redis.Tests;

/// <summary>Three nodes, and two instances of an application that are connected to different nodes.</summary>
internal abstract class LibraryFixture(bool isSingleServer)
{
    protected static readonly TimeSpan Hour = TimeSpan.FromHours(1);

    protected RedisNodes Nodes { get; private set; }

    protected ConnectionMultiplexer First { get; private set; }

    protected ConnectionMultiplexer Second { get; private set; }

    protected string[] Ports => [.. Enumerable.Range(0, 3).Select(index => $"{Nodes.PortOf(index)}")];

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        Nodes = await RedisNodes.StartAsync(3, options => options.SingleServer = isSingleServer);
        if (!isSingleServer)
        {
            await Task.WhenAll(Enumerable.Range(0, 3).Select(index => Nodes.UntilNamesAsync(index, ports: 3)));
        }

        First = await ConnectionMultiplexer.ConnectAsync(AddressOf(0));
        Second = await ConnectionMultiplexer.ConnectAsync(AddressOf(1));
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await First.DisposeAsync();
        await Second.DisposeAsync();
        await Nodes.DisposeAsync();
    }

    protected string AddressOf(int index) => $"127.0.0.1:{Nodes.PortOf(index)},connectTimeout=60000,syncTimeout=60000,asyncTimeout=60000";
}
