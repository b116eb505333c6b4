using System.Text;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>A fault excuses only the keys that it concerns. To see that, the owners of a key forget it without a reason.</summary>
public sealed class LoadJudgeTests : IDisposable
{
    private const string Key = "k";

    private readonly CacheCluster _cluster = new CacheCluster(4).Form();

    private SimulatedNode[] Owners => _cluster.OwnersOf(Key, _cluster.Nodes[0]);

    private SimulatedNode Bystander => _cluster.Nodes.Except(Owners).First();

    [Test]
    public void Miss_AfterTheLossOfAServer_IsExcusedOnlyIfThatServerHadTheKey([Values] bool hadKey)
    {
        Write();
        _cluster.Judge.NoteLoss(CacheOf(hadKey ? Owners[0] : Bystander));
        Assert.That(JudgeMiss(), hadKey ? Is.Null : Does.Contain("gave nothing"));
    }

    [Test]
    public void Miss_WhileANodeWithoutTheKeyIsPaused_IsWrong()
    {
        _cluster.Judge.ExpectsFaults = true;
        Bystander.Pause();
        Write();
        Assert.That(JudgeMiss(), Does.Contain("gave nothing"));
    }

    [Test]
    public void Miss_OfAWriteDuringThePauseOfAnOwner_IsExcusedOnlyShortlyAfterThePause([Values(1, 4)] int seconds)
    {
        _cluster.Judge.ExpectsFaults = true;
        Owners[1].Pause();
        Write();
        Owners[1].Resume();
        _cluster.Simulation.Run(TimeSpan.FromSeconds(seconds));
        Assert.That(JudgeMiss(), seconds == 1 ? Is.Null : Does.Contain("gave nothing"));
    }

    public void Dispose() => _cluster.Dispose();

    private void Write() => Await(_cluster.WriteAsync(Owners[0], Key));

    private string? JudgeMiss()
    {
        foreach (var node in _cluster.Nodes)
        {
            CacheOf(node).Store.Forget(Encoding.UTF8.GetBytes(Key));
        }

        var read = _cluster.Judge.ReadAsync(Owners[0], Key);
        Await(read);
        return read.Result;
    }

    private void Await(Task call) => _cluster.Simulation.RunUntil(() => call.IsCompleted, TimeSpan.FromSeconds(2), "the call ends");
}
