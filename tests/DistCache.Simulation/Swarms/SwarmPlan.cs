namespace DistCache.Simulation;

/// <summary>A swarm, its seeds, and what these seeds must reach together.</summary>
/// <param name="Name">Its name on the command line and in its summary.</param>
/// <param name="Body">Runs one seed, and returns the run's fingerprint.</param>
/// <param name="ShortSeeds">The number of seeds in the short run.</param>
/// <param name="AllSeeds">The number of seeds with the category <c>Extended</c> included.</param>
/// <param name="Goals">What the swarm exists for.</param>
/// <param name="DriftPerMillion">The drift that the leases of its subject allow.</param>
internal sealed record SwarmPlan(
    string Name,
    Func<int, string> Body,
    int ShortSeeds,
    int AllSeeds,
    Goal Goals,
    long DriftPerMillion = Conditions.DriftForLocks
)
{
    /// <summary>Runs one seed under its conditions, and returns the run's fingerprint.</summary>
    public string Run(int seed, Tally tally) => new SwarmRun(Conditions.Of(this, seed), tally).Within(() => Body(seed));

    public Goal GoalsMissedBy(Tally tally) => (Goals | Goal.Drift) & ~tally.Reached;

    /// <summary>The lines of the summary. Scripts find them by their first word.</summary>
    public string Summarize(int seeds, Tally tally)
    {
        var missed = GoalsMissedBy(tally) is not Goal.None and var goals ? $", but not {goals}" : "";
        string[] lines = [$"{seeds} seeds reached {tally.Reached & (Goals | Goal.Drift)}{missed}", .. tally.DescribeReads()];
        return string.Join(Environment.NewLine, lines.Select(line => $"Swarm {Name}: {line}"));
    }
}
