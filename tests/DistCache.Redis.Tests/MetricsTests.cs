using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Text;
using DistCache.Diagnostics;

namespace DistCache.Redis.Tests;

/// <summary>The instruments belong to the process, so no other test may run meanwhile.</summary>
[NonParallelizable]
internal sealed class MetricsTests
{
    [Test]
    public async Task Commands_AlsoInATransaction_AreTimedByName()
    {
        ConcurrentQueue<object?> timed = [];
        using var listener = new MeterListener();
        listener.InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument.Name == "distcache.redis.command.duration")
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<double>((_, _, tags, _) => timed.Enqueue(tags[0].Value));
        listener.Start();
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        await client.AskAsync("GET", "k");
        await client.ExpectAsync("MULTI\nINCR n\nEXEC", "+OK", "+QUEUED", "*[:1]");
        Assert.That(string.Join(' ', timed), Is.EqualTo("get multi incr exec"));
    }

    [Test]
    public async Task Commands_WhileADashboardIsOpen_AreCountedAsTheirOwnKindOfUse()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        var topology = nodes.NodeOf(0).Engine.Topology;
        await topology.AskStatusAsync(topology.Current.Self, eventsAfter: 0);
        foreach (var command in new[] { "SET k v", "GET k", "GET k", "GET none", "INCR n", "SADD s m", "GET", "NONSENSE" })
        {
            await client.AskAsync(command.Split(' '));
        }

        var counts = (await topology.AskStatusAsync(topology.Current.Self, eventsAfter: 0))!.Counts!;
        Assert.That(counts.Uses, Does.Contain(new UseCounts("redis_port", Operations: 6, Hits: 2, Misses: 1)));
        Assert.That(
            counts.RedisCommands,
            Is.EquivalentTo(
                new CommandCounts[] { new("set", 1, 0), new("get", 4, 1), new("incr", 1, 0), new("sadd", 1, 0), new("unknown", 1, 1) }
            )
        );
        Assert.That(Encoding.UTF8.GetString(counts.HotKeys![0].Key), Is.EqualTo("k"));
    }
}
