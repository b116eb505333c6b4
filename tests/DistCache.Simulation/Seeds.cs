using NUnit.Framework.Internal;

namespace DistCache.Simulation;

/// <summary>
/// Divides the seeds of a swarm into test cases. The first seed is in the quick tier, the others in the slow tier. DISTCACHE_SEEDS sets
/// the number of seeds, and DISTCACHE_FIRST_SEED the first seed. DISTCACHE_SEED runs a single seed.
/// </summary>
internal static class Seeds
{
    private const int QuickSeeds = 1;
    private const int SlowBatches = 4;

    /// <summary>Batch 0 has the quick seed.</summary>
    public static IEnumerable<TestCaseData> Batches =>
        [new(0), .. Enumerable.Range(1, SlowBatches).Select(static batch => new TestCaseData(batch).SetCategory("Slow"))];

    /// <summary>Runs each seed of a batch to its end, and then names all that failed.</summary>
    public static void Run(int batch, Func<int, string> run, int unlessSet) =>
        Run(
            batch,
            seed =>
            {
                run(seed);
            },
            unlessSet
        );

    /// <inheritdoc cref="Run(int, Func{int, string}, int)"/>
    public static void Run(int batch, Action<int> run, int unlessSet)
    {
        if (NumberIn("DISTCACHE_SEED") is { } single)
        {
            run(single);
            return;
        }

        var all = Enumerable.Range(NumberIn("DISTCACHE_FIRST_SEED") ?? 1, NumberIn("DISTCACHE_SEEDS") ?? unlessSet);
        var seeds = batch == 0 ? all.Take(QuickSeeds) : all.Skip(QuickSeeds).Where(seed => seed % SlowBatches == batch - 1);
        var failures = new List<(int Seed, Exception Reason)>();
        foreach (var seed in seeds)
        {
            // Otherwise NUnit would keep the first failure, and report it again for each later seed.
            using var _ = new TestExecutionContext.IsolatedContext();
            try
            {
                run(seed);
            }
            catch (Exception reason)
            {
                failures.Add((seed, reason));
            }
        }

        Assert.That(failures, Is.Empty, () =>
            $"Seeds that fail: {string.Join(", ", failures.Select(failure => failure.Seed))}. The first: {failures[0].Reason}"
        );
    }

    private static int? NumberIn(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { } text ? int.Parse(text, null) : null;
}
