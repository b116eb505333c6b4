using System.Globalization;
using DistCache.Simulation.Application;
using DistCache.Simulation.Replication;
using DistCache.Simulation.Sources;

namespace DistCache.Simulation;

/// <summary>Runs seeds of one swarm without a test runner, as in <c>cache 3 6</c>, and prints what tells each run from another.</summary>
internal static class Program
{
    public static readonly Dictionary<string, Func<int, string>> Swarms = new()
    {
        ["cache"] = CacheSwarm.Run,
        ["application"] = ApplicationSwarm.Run,
        ["source"] = SourceSwarm.Run,
    };

    private static int Main(string[] arguments)
    {
        if (arguments is not [var name, _, ..] || !Swarms.TryGetValue(name, out var run))
        {
            Console.Error.WriteLine($"Pass one of {string.Join(", ", Swarms.Keys)}, and then the seeds.");
            return 2;
        }

        Array.ForEach(arguments[1..], seed => Console.WriteLine(run(int.Parse(seed, CultureInfo.InvariantCulture))));
        return 0;
    }
}
