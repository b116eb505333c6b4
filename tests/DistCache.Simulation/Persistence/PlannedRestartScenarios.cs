using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Persistence;

/// <summary>A caller saves the entries of all nodes before they stop.</summary>
internal sealed class PlannedRestartScenarios : DiskScenarios
{
    [Test]
    public void Nodes_ThatStoppedLastAndStartFirst_WaitForTheOthers([ValueSource(nameof(Seeds))] int seed)
    {
        using var cluster = Loaded(5, seed);
        cluster.Members.Seeds.Add(cluster.Nodes[3].Address);
        cluster.Members.Seeds.Add(cluster.Nodes[4].Address);
        Assert.That(Save(cluster), Is.Null);
        StopOneByOne(cluster, secondsApart: 6);
        StartAtOnce(cluster.Nodes.Skip(3));
        cluster.Simulation.Run(TimeSpan.FromSeconds(4.5));
        StartAtOnce(cluster.Nodes.Take(3));
        CheckFirstReads(cluster, StartLimit);
        Assert.That(cluster.Simulation.Trace.Events.Keys.Where(static logged => logged.EventId == 802), Is.Empty);
    }

    /// <summary>The files of the other one are too old to count, so this one must not need them.</summary>
    [Test]
    public void Node_ThatGoesOnAfterASave_ForgetsTheOneThatStopped([ValueSource(nameof(Seeds))] int seed)
    {
        using var cluster = Loaded(2, seed);
        Assert.That(Save(cluster), Is.Null);
        cluster.Nodes[1].Leave();
        cluster.Simulation.Run(TimeSpan.FromSeconds(70));
        CrashAll(cluster);
        cluster.Nodes[0].Start();
        CheckFirstReads(cluster, StartLimit);
    }

    [Test]
    public void Save_BesideOneThatIsCancelled_Completes([Values(0, 1)] int cancelled)
    {
        using var cluster = Loaded(2, seed: 1);
        using var cancellation = new CancellationTokenSource();
        var starts = cluster.Nodes.Select(static node => CacheCluster.CacheOf(node).Engine.Restart.Save!).ToArray();
        var saves = starts
            .Select((start, index) => start.SaveAllAsync(index == cancelled ? cancellation.Token : CancellationToken.None))
            .ToArray();
        cluster.Simulation.Schedule(TimeSpan.FromMilliseconds(50), null, cancellation.Cancel);
        cluster.Simulation.RunUntil(() => saves.All(static save => save.IsCompleted), StartLimit, "both end");
        Assert.That(saves[cancelled].IsCanceled, Is.True);
        Assert.That(saves[1 - cancelled].Result, Is.Null);
        Assert.That(cluster.Nodes.Select(static node => CacheCluster.CacheOf(node).Engine.Restart.OwnSave!.KeepsEntries), Is.All.True);
    }

    [Test]
    public void Save_WithAMemberThatAnswersLate_Completes()
    {
        using var cluster = Loaded(2, seed: 1);
        CacheCluster.CacheOf(cluster.Nodes[1]).IsTooBusyToTell = true;
        Assert.That(Save(cluster), Is.Null);
    }

    [Test]
    public void Save_WithADiskThatHangs_FailsAndNamesTheNode()
    {
        using var cluster = Loaded(2, seed: 1);
        cluster.Nodes[1].Disk.IsHanging = true;
        Assert.That(Save(cluster), Does.StartWith("n1: the disk has not responded"));
        Assert.That(cluster.Simulation.Trace.Events[("n1", 807)], Is.EqualTo(1));
        Assert.That(CacheCluster.CacheOf(cluster.Nodes[0]).Engine.Restart.OwnSave!.KeepsEntries, Is.False);
    }
}
