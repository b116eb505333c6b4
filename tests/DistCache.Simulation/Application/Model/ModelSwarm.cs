namespace DistCache.Simulation.Application.Model;

/// <summary>Compares random calls of <c>HybridCache</c> with the <see cref="HybridModel"/>. <see cref="Seeds"/> says which seeds run.</summary>
public sealed class ModelSwarm
{
    /// <summary>Bounds the time of a failing seed.</summary>
    private const int MaximumTrials = 1_000;

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    public void Calls_WithAnyOptions_DoWhatTheGuideSays(SeedBatch batch) => Seeds.Run(batch, "hybrid-model");

    /// <summary>Runs one seed, and returns the run's fingerprint.</summary>
    internal static string Run(int seed)
    {
        var script = Script.Generate(seed);
        using (var run = new ScriptRun(script, seed))
        {
            if (run.FindFault() is null)
            {
                return run.Simulation.Fingerprint;
            }
        }

        var (shortest, reason) = Shrink(TryFail(script, seed)!.Value, seed);
        throw new AssertionException($"The last of these calls breaks a rule of the model.\n{shortest}\n{reason}");
    }

    private static (Script Script, string Reason) Shrink((Script Script, string Reason) failure, int seed)
    {
        var trials = 0;
        while (
            failure
                .Script.Simpler()
                .TakeWhile(_ => trials++ < MaximumTrials)
                .Select(one => TryFail(one, seed))
                .FirstOrDefault(static one => one is not null)
                is { } simpler
        )
        {
            failure = simpler;
        }

        return failure;
    }

    /// <summary>The script up to its first fault; null if it has none.</summary>
    private static (Script Script, string Reason)? TryFail(Script script, int seed)
    {
        using var run = new ScriptRun(script, seed);
        return run.FindFault() is var (index, reason) ? (script with { Calls = script.Calls[..(index + 1)] }, reason) : null;
    }
}
