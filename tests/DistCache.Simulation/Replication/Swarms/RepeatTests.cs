using DistCache.TestHarness;

namespace DistCache.Simulation.Replication;

/// <summary>
/// A seed must give the same run in every process, although the hashes of strings, and so the order of some collections, differ between
/// processes.
/// </summary>
public sealed class RepeatTests
{
    /// <summary>In these short runs a node has usage reports for two members at once, so the order of its collections matters.</summary>
    private static readonly int[] Seeds = [3, 6, 13, 17];

    [Test]
    [Category("Processes")]
    public async Task Seed_IsTheSameRunInAnotherProcess([Values("cache", "application", "source", "restart", "tier")] string swarm)
    {
        var there = ChildProcess.RunAsync(
            Programs.DotNet,
            [typeof(RepeatTests).Assembly.Location, swarm, .. Seeds.Select(static seed => $"{seed}")]
        );
        var here = Seeds.Select(Program.Swarms[swarm]).ToArray();
        Assert.That((await there).EnsureSuccess().Output.Split(['\r', '\n'], StringSplitOptions.RemoveEmptyEntries), Is.EqualTo(here));
    }
}
