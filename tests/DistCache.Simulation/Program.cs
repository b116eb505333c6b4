using System.Globalization;
using DistCache.Simulation.Application;
using DistCache.Simulation.Persistence;
using DistCache.Simulation.Replication;
using DistCache.Simulation.Sources;
using NUnit.Framework.Internal;

namespace DistCache.Simulation;

/// <summary>Runs seeds of one swarm without a test runner, as in <c>cache 3 6</c>, and prints what tells each run from another.</summary>
internal static class Program
{
    public static readonly Dictionary<string, Func<int, string>> Swarms = new()
    {
        ["cache"] = CacheSwarm.Run,
        ["overflow"] = OverflowSwarm.Run,
        ["application"] = ApplicationSwarm.Run,
        ["source"] = SourceSwarm.Run,
        ["restart"] = RestartSwarm.Run,
        ["tier"] = Tier.TierSwarm.Run,
        ["near"] = NearSwarm.Run,
        ["blue-green"] = BlueGreenSwarm.Run,
    };

    private static int Main(string[] arguments)
    {
        if (arguments is not [var name, _, ..] || !Swarms.TryGetValue(name, out var run))
        {
            Console.Error.WriteLine($"Pass one of {string.Join(", ", Swarms.Keys)}, and then the seeds.");
            return 2;
        }

        var failures = 0;
        foreach (var seed in arguments[1..])
        {
            using var _ = new TestExecutionContext.IsolatedContext();
            try
            {
                Console.WriteLine(run(int.Parse(seed, CultureInfo.InvariantCulture)));
            }
            catch (AssertionException failure)
            {
                failures++;
                Console.WriteLine($"seed {seed} fails: {failure.Message.TrimStart()}");
            }
        }

        return failures == 0 ? 0 : 1;
    }
}
