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

    [TestCase("source")]
    [TestCase("cache", Category = "Extended")]
    [TestCase("application", Category = "Extended")]
    [TestCase("application-batches", Category = "Extended")]
    [TestCase("restart", Category = "Extended")]
    [TestCase("tier", Category = "Extended")]
    [Category("Processes")]
    public async Task Seed_IsTheSameRunInAnotherProcess(string swarm)
    {
        var there = ChildProcess.RunAsync(
            Programs.DotNet,
            [typeof(RepeatTests).Assembly.Location, swarm, .. Seeds.Select(static seed => $"{seed}")],
            timeout: TimeSpan.FromMinutes(8)
        );
        var (plan, tally) = (SwarmCatalog.Named(swarm), new Tally());
        var here = string.Join('\n', [.. Seeds.Select(seed => plan.Run(seed, tally)), plan.Summarize(Seeds.Length, tally)]);
        Assert.That((await there).EnsureSuccess().Output.Trim().ReplaceLineEndings(), Is.EqualTo(here.ReplaceLineEndings()));
    }
}
