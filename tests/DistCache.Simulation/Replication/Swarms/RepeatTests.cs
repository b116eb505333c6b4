using DistCache.TestHarness;

namespace DistCache.Simulation.Replication;

/// <summary>A seed is the same run everywhere. Hashes of strings, and with them the order of some collections, are others in each process.</summary>
public sealed class RepeatTests
{
    /// <summary>Short ones in which somebody owes uses to two others at once, so that the order shows.</summary>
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
