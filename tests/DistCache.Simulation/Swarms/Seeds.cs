using NUnit.Framework.Internal;

namespace DistCache.Simulation;

/// <summary>The part of a swarm's seeds that one test case runs.</summary>
public enum SeedBatch
{
    /// <summary>The first seed.</summary>
    Quick,

    /// <summary>The other seeds of the short run. They must reach the swarm's goals.</summary>
    Slow,

    /// <summary>The remaining seeds.</summary>
    Extended,
}

/// <summary>
/// Divides the seeds of a swarm into test cases, by the numbers in the <see cref="SwarmCatalog"/>. DISTCACHE_SEEDS sets the number of
/// seeds, and DISTCACHE_FIRST_SEED the first seed. DISTCACHE_SEED runs a single seed.
/// </summary>
internal static class Seeds
{
    public static IEnumerable<TestCaseData> Batches =>
        [
            new(SeedBatch.Quick),
            new TestCaseData(SeedBatch.Slow).SetCategory("Slow"),
            new TestCaseData(SeedBatch.Extended).SetCategory("Slow").SetCategory("Extended"),
        ];

    /// <summary>Runs each seed of a batch to its end, and then names all that failed.</summary>
    public static void Run(SeedBatch batch, string name)
    {
        var (swarm, tally) = (SwarmCatalog.Named(name), new Tally());
        if (NumberIn("DISTCACHE_SEED") is { } single)
        {
            swarm.Run(single, tally);
            return;
        }

        var all = Enumerable.Range(NumberIn("DISTCACHE_FIRST_SEED") ?? 1, NumberIn("DISTCACHE_SEEDS") ?? swarm.AllSeeds);
        var range = batch switch
        {
            SeedBatch.Quick => ..1,
            SeedBatch.Slow => 1..swarm.ShortSeeds,
            _ => swarm.ShortSeeds..,
        };
        int[] seeds = [.. all.Take(range)];
        var failures = RunEach(swarm, seeds, tally);
        if (batch != SeedBatch.Quick && seeds.Length > 0)
        {
            TestContext.Out.WriteLine(swarm.Summarize(seeds.Length, tally));
        }

        Assert.That(failures, Is.Empty, () =>
            $"Seeds that fail: {string.Join(", ", failures.Select(failure => failure.Seed))}. The first: {failures[0].Reason}"
        );

        // A few other seeds than those of the short run may miss a goal by chance.
        if (seeds.Length >= swarm.AllSeeds || seeds.SequenceEqual(Enumerable.Range(2, swarm.ShortSeeds - 1)))
        {
            Assert.That(swarm.GoalsMissedBy(tally), Is.EqualTo(Goal.None), $"No seed of the swarm {name} has reached these goals.");
        }
    }

    private static List<(int Seed, Exception Reason)> RunEach(SwarmPlan swarm, int[] seeds, Tally tally)
    {
        var failures = new List<(int Seed, Exception Reason)>();
        foreach (var seed in seeds)
        {
            // Otherwise NUnit would keep the first failure, and report it again for each later seed.
            using var _ = new TestExecutionContext.IsolatedContext();
            try
            {
                swarm.Run(seed, tally);
            }
            catch (Exception reason)
            {
                failures.Add((seed, reason));
            }
        }

        return failures;
    }

    private static int? NumberIn(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { } text ? int.Parse(text, null) : null;
}
