using DistCache.Entries;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>A new node can be slow for longer than <c>Replication.Timeout</c>. Here a short pause of its process stands for that.</summary>
[Category("Processes")]
[Platform("Linux,MacOsX")]
[NonParallelizable]
internal sealed class NewOwnerTests
{
    private static readonly TimeSpan ShortTimeout = TimeSpan.FromSeconds(2);

    [TestCase("INCR #", ":1")]
    [TestCase("RPUSH # x", ":1")]
    [TestCase("MSETNX # x {#}other y", ":1")]
    public async Task FirstWrite_ToAnOwnerThatIsSlow_WaitsForIt(string command, string reply)
    {
        await using var nodes = await RedisNodes.StartAsync(2, register: static (_, services) =>
            services.Configure<DistCacheOptions>(static options =>
                (options.Replication.Timeout, options.Cluster.Profile) = (ShortTimeout, ClusterProfile.Lan)
            )
        );
        await using var third = NodeProcess.Start(nodes.Seed);
        await third.ReadLineAsync();
        await Wait.UntilAsync(() => nodes.IsSettled(0, owners: 3) && nodes.IsSettled(1, owners: 3));
        var (view, own) = (nodes.NodeOf(0).Caches.Entrance.Topology.Current, nodes.NodeOf(1).Caches.Entrance.Topology.Current.Self.Name);
        var key = Enumerable
            .Range(0, 1_000)
            .Select(static number => $"{number}")
            .First(key =>
                view.PrimaryOf(Slot.Of(System.Text.Encoding.ASCII.GetBytes(key))).Name is var name && name != own && name != view.Self.Name
            );
        using var client = await nodes.ConnectAsync();

        third.Pause();
        client.Send(command.Replace("#", key, StringComparison.Ordinal).Split(' '));
        await Task.Delay(1.2 * ShortTimeout);
        third.Continue();

        Assert.That(await client.ReadAsync(), Is.EqualTo(reply));
    }
}
