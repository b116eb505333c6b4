namespace DistCache.Simulation.Locks;

/// <summary>What an application with the majority rule reads at the level Information and above.</summary>
internal sealed class QuietLogScenarios : MajorityScenario
{
    private const int NodeStopped = 101;
    private const int MemberChanged = 200;
    private const int VotersChanged = 690;
    private const int LocksRefused = 691;
    private const int FixedSeeds = 696;

    private IEnumerable<int> Events => Simulation.Trace.Events.Keys.Select(static logged => logged.EventId).Distinct();

    [Test]
    public void StartDeploymentAndStop_WithoutALock_LogOnlyWhoJoinsAndLeaves([Values] bool takesLock)
    {
        Form(servers: 3);
        Assert.That(!takesLock || TryLock(Nodes[0]));
        foreach (var old in Nodes)
        {
            Cluster.AddServer().Start();
            Simulation.Run(10 * Second);
            Stop(old);
            Simulation.Run(5 * Second);
        }

        Stop([.. Simulation.RunningNodes]);

        int[] expected = takesLock ? [NodeStopped, MemberChanged, VotersChanged, FixedSeeds] : [NodeStopped, MemberChanged];
        Assert.That(Events, Is.EquivalentTo(expected), Simulation.Describe);
    }

    [Test]
    public void Majority_ThatIsLost_IsAWarningOnlyOnceALockIsAskedFor()
    {
        Form(servers: 3);
        Simulation.Run(5 * Second);

        Array.ForEach(Nodes[1..], static node => node.Crash(isMachineOff: true));
        Simulation.Run(200 * Second);
        Assert.That(Events, Has.None.InRange(690, 699));

        Assert.That(() => TryLock(Nodes[0]), Throws.TypeOf<DistCacheUnavailableException>());
        Simulation.Run(5 * Second);

        Assert.That(Events, Does.Contain(LocksRefused).And.Not.Contain(VotersChanged));
    }
}
