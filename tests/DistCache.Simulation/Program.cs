using System.Globalization;
using DistCache.TestHarness;
using NUnit.Framework.Internal;

namespace DistCache.Simulation;

/// <summary>
/// Runs seeds of swarms without a test runner, as in <c>cache,near 3 6</c>. Prints the fingerprint of each run, and each swarm's summary.
/// </summary>
internal static class Program
{
    /// <summary>No test runner is there to show a test's output.</summary>
    public static bool IsRunning { get; private set; }

    private static int Main(string[] arguments)
    {
        IsRunning = true;
        var known = Array.ConvertAll(SwarmCatalog.All, static swarm => swarm.Name);
        var names = arguments is [not "all" and var list, ..] ? list.Split(',') : known;
        if (arguments.Length < 2 || names.Except(known).Any())
        {
            Console.Error.WriteLine($"Pass \"all\" or some of {string.Join(',', known)}, and then the seeds.");
            return 2;
        }

        Environment.SetEnvironmentVariable("DISTCACHE_INVARIANTS", "1");
        BrokenInvariants.Listen();

        var seeds = Array.ConvertAll(arguments[1..], static seed => int.Parse(seed, CultureInfo.InvariantCulture));
        var failures = names.Sum(name => Run(SwarmCatalog.Named(name), seeds, label: names.Length > 1 ? $"{name}, " : ""));
        return failures == 0 ? 0 : 1;
    }

    /// <summary>Returns the number of failures. Missed goals count as one, if the swarm has had as many seeds as its tests have.</summary>
    private static int Run(SwarmPlan swarm, int[] seeds, string label)
    {
        var (tally, failures) = (new Tally(), 0);
        foreach (var seed in seeds)
        {
            using var _ = new TestExecutionContext.IsolatedContext();
            try
            {
                Console.WriteLine(label + swarm.Run(seed, tally));
            }
            catch (Exception failure)
            {
                failures++;
                Console.WriteLine($"{label}seed {seed} fails: {(failure is AssertionException ? failure.Message.TrimStart() : failure)}");
            }
        }

        Console.WriteLine(swarm.Summarize(seeds.Length, tally));
        return failures + (seeds.Length >= swarm.AllSeeds && swarm.GoalsMissedBy(tally) != Goal.None ? 1 : 0);
    }
}
