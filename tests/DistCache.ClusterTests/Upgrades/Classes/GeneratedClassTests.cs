namespace DistCache.ClusterTests.Classes;

/// <summary>Sends generated classes through plain System.Text.Json, releases 0.6 and 0.7, and this build. See decision 0057.</summary>
[Platform(ClusterTest.Unix)]
[Category("Processes")]
[Parallelizable]
internal sealed class GeneratedClassTests
{
    private const int UsualCount = 500;
    private const int BatchSize = 250;

    /// <summary>Shrinking a case compiles many others.</summary>
    private const int MostPrinted = 3;

    private Contestant _release06 = null!;
    private Contestant _release07 = null!;

    [OneTimeSetUp]
    public async Task LoadReleasesAsync()
    {
        _release06 = Contestant.Load(Path.GetDirectoryName(await ReleasedNode.GetProgramAsync("0.6"))!);
        _release07 = Contestant.Load(Path.GetDirectoryName(await ReleasedNode.GetProgramAsync("0.7"))!);
    }

    [Test]
    public void ThisBuild_WithGeneratedClasses_IsNoWorseThanTheOthers()
    {
        var referee = new Referee(_release06, _release07, new Contestant(typeof(IDistCache).Assembly));
        var trials = Generate(RunSettings.Number("DISTCACHE_FIRST_SEED", 1), RunSettings.Number("DISTCACHE_SEEDS", UsualCount));
        var verdicts = trials.ToLookup(referee.Judge);
        foreach (var group in verdicts.OrderBy(static group => group.Key.Kind, StringComparer.Ordinal))
        {
            TestContext.Out.WriteLine($"{group.Count(), 6} {group.Key.Kind}, first with seed {group.First().Case.Seed}");
        }

        var faults = verdicts.Where(static group => group.Key.IsFault).SelectMany(static group => group.Take(MostPrinted));
        Assert.That(string.Join("\n\n", faults.Select(referee.Shrink)), Is.Empty);
    }

    [TestCase("changes it", "set")]
    [TestCase("throws", "Clock.Now")]
    public void Release07_InPlaceOfThisBuild_FailsWithASmallClass(string outcome, string code)
    {
        var referee = new Referee(_release06, _release07, _release07);
        var sources =
            from trial in Generate(first: 1, UsualCount)
            where referee.Judge(trial) is { IsFault: true } verdict && verdict.Kind.EndsWith(outcome, StringComparison.Ordinal)
            select referee.Shrink(trial);
        var source = sources.FirstOrDefault(source => source.Contains(code, StringComparison.Ordinal));
        TestContext.Out.WriteLine(source);
        Assert.That(source, Does.Contain("0.6: unchanged").And.Contain("public class"));
        Assert.That(source!.Split('\n'), Has.Length.LessThan(25));
    }

    private static IEnumerable<Trial> Generate(int first, int count) =>
        Enumerable.Range(first, count).Select(CaseGenerator.Generate).Chunk(BatchSize).SelectMany(CaseCompiler.Compile);
}
