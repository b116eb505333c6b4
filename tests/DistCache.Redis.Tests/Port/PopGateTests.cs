using DistCache.Caches;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Redis.Tests;

internal sealed class PopGateTests
{
    [Test]
    public void Turns_OfOneSlot_Alternate()
    {
        var gate = new PopGate();
        PopGate.Turn[] turns = [gate.EnterTransaction([1]), gate.EnterPop([1, 2], 5), gate.EnterTransaction(null), gate.EnterPop([1], 6)];
        Assert.That(gate.EnterTransaction([3]).Admitted.IsCompleted, "Other slots do not wait.");

        for (var i = 0; i < turns.Length; i++)
        {
            Assert.That(turns.Select(static turn => turn.Admitted.IsCompleted), Is.EqualTo(turns.Select((_, index) => index <= i)));
            turns[i].Dispose();
        }
    }

    [Test]
    public void Pop_ArrivingAfterALaterPop_OvertakesTheWaitingTransaction()
    {
        var gate = new PopGate();
        var later = gate.EnterPop([1], 6);
        using var transaction = gate.EnterTransaction([1]);
        using var earlier = gate.EnterPop([1], 5);

        Assert.That(earlier.Admitted.IsCompleted, "On another node the later pop may wait for this one.");
        later.Dispose();
        Assert.That(transaction.Admitted.IsCompleted, Is.False);
    }

    [Test]
    public async Task Turns_ThatNeverEnd_HoldUpNobodyForGood()
    {
        await using var nodes = await RedisNodes.StartAsync(1, register: static (_, services) =>
            services.Configure<DistCacheOptions>(static options => options.Replication.Timeout = TimeSpan.FromMilliseconds(100))
        );
        var gate = nodes.Hosts[0].Services.GetRequiredService<NodePorts>().Pops;
        using var endless = gate.Local.EnterTransaction(null);

        // As from a node of release 0.4 that crashes before it leaves the gate.
        var node = nodes.Hosts[0].Services.GetRequiredService<NodeEntrance>();
        var question = PortQuestions.Pack(PortQuestions.ToField(1), PortQuestions.ToField(7));
        var asking = PortQuestions.AskAsync(node, node.Topology.Current.Self, "redis-ask:pop-enter", question);
        using var next = gate.Local.EnterTransaction([7]);
        await Task.WhenAll(asking, next.Admitted).WaitAsync(Wait.DefaultTimeout);
    }
}
