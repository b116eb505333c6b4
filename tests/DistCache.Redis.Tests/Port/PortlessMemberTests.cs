using DistCache.Caches;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

/// <summary>The instances of an application can outnumber the Redis ports by far, and must not pay for each item of a queue.</summary>
[Category("Slow")]
internal sealed class PortlessMemberTests
{
    [Test]
    public async Task Pop_AfterAMemberHadNoPort_SkipsItForAWhile()
    {
        await using var nodes = await RedisNodes.StartAsync(2, ports: 1);
        var (node, time, asked) = (nodes.Hosts[0].Services.GetRequiredService<NodeEntrance>(), new SetTimestamps(), 0);
        using var gate = new ClusterPopGate(node, findEarlierReleases: () => node.Topology.Current.Others, time);

        // A suspected member is not asked, so a busy machine may need several pops to find out.
        await Wait.UntilAsync(async () =>
        {
            await AskedAfterPopAsync();
            return gate.FindPorts().Length == 0;
        });
        using var latePort = nodes.NodeOf(1).Caches.Cluster.Listen("redis-ask:pop-enter", Answer);

        Assert.That(await AskedAfterPopAsync(), Is.Zero);
        time.Seconds += 5;
        await Wait.UntilAsync(async () => await AskedAfterPopAsync() > 0);

        Task<int> AskedAfterPopAsync() => gate.RunAsync(["queue"u8.ToArray()], () => Task.FromResult(Volatile.Read(ref asked)));

        void Answer(byte[] name, ClusterMessage question)
        {
            Interlocked.Increment(ref asked);
            question.Reply([]);
        }
    }

    private sealed class SetTimestamps : TimeProvider
    {
        public long Seconds { get; set; }

        public override long TimestampFrequency => 1;

        public override long GetTimestamp() => Seconds;
    }
}
