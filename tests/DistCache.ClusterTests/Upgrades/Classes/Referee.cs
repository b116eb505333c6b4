namespace DistCache.ClusterTests.Classes;

/// <param name="Kind">What happened to the object, for the statistics.</param>
/// <param name="IsFault">The case breaks a promise.</param>
internal readonly record struct Verdict(string Kind, bool IsFault = false);

/// <summary>Holds a build to what plain System.Text.Json and two releases make of a case.</summary>
internal sealed class Referee(Contestant release06, Contestant release07, Contestant build)
{
    private readonly Contestant _plain = new(library: null);

    public Verdict Judge(Trial trial)
    {
        var bytes = trial.Write(build);
        if (!bytes.SequenceEqual(trial.Write(release07)))
        {
            return new("0.7 writes other JSON or another stamp", IsFault: true);
        }

        if (bytes.Length == 0)
        {
            return trial.Write(_plain).Length == 0
                ? new("a getter makes every write throw")
                : new("only plain JSON writes it", IsFault: true);
        }

        var (ours, of06, of07) = (trial.Run(build, build), trial.Run(release06, release06), trial.Run(release07, release07));
        var isCompatible =
            trial.Run(release06, build).IsAsGoodAs(ours)
            && trial.Run(release07, build).IsAsGoodAs(ours)
            && trial.Run(build, release06).IsAsGoodAs(of06)
            && trial.Run(build, release07).IsAsGoodAs(of07);
        var isPlainUnchanged = trial.Run(_plain, _plain).IsUnchanged;
        return !isCompatible ? new("one build reads the bytes of another worse than its own", IsFault: true)
            : ours.IsUnchanged ? new(of07.IsUnchanged ? "unchanged" : "unchanged, unlike in 0.7")
            : of07.IsUnchanged ? new("0.7 returns it unchanged", IsFault: true)
            : ours.Failure is not null && of07.Failure is null ? new("0.7 reads it", IsFault: true)
            : LosesRefusedMember(trial.Case, of07, ours) ? new("0.7 refuses to lose a member that this build loses", IsFault: true)
            : !of06.IsUnchanged && !isPlainUnchanged ? new("no serializer returns it unchanged")
            : KnownLosses.Explain(trial.Case, ours, isPlainUnchanged) is { } kind ? new($"known loss: {kind}")
            : new(
                $"0.6 or plain JSON returns it unchanged, and this build {(ours.Failure is null ? "changes it" : "throws")}",
                IsFault: true
            );
    }

    /// <summary>The smallest case with the same verdict, as source.</summary>
    public string Shrink(Trial trial)
    {
        // Each step removes something, so the loop ends.
        var verdict = Judge(trial);
        while (
            trial.Case.Simplify().Chunk(8).SelectMany(CaseCompiler.Compile).FirstOrDefault(simpler => Judge(simpler) == verdict) is { } next
        )
        {
            trial = next;
        }

        return $"""
            // Seed {trial.Case.Seed}: {verdict.Kind}.
            // Options: {trial.Case.Options}. Read later and in another culture: {trial.Case.IsReadElsewhere}.
            // Plain JSON: {trial.Run(_plain, _plain)}. 0.6: {trial.Run(release06, release06)}.
            // 0.7: {trial.Run(release07, release07)}. This build: {trial.Run(build, build)}.
            {CaseSource.Of(trial.Case)}
            """;
    }

    /// <summary>Only the clock or the culture can explain a getter that differs from the JSON.</summary>
    private static bool LosesRefusedMember(ClassCase one, Copy of07, Copy ours) =>
        !one.ReadsClockOrCulture
        && of07.Failure?.Message.Split('.') is [var start, .., ['M', .. var id], ""]
        && start.StartsWith("JSON cannot restore", StringComparison.Ordinal)
        && Array.Exists(ours.Changed, path => path.EndsWith($"/_m{id}", StringComparison.Ordinal));
}
