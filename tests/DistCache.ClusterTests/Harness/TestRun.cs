namespace DistCache.ClusterTests;

/// <summary>Prepares the programs that most fixtures start, before the first test runs.</summary>
[SetUpFixture]
internal sealed class TestRun
{
    /// <summary>The .dll of this project as a node program.</summary>
    public static string NodeProgram { get; private set; } = "";

    /// <summary>The .dll of the command <c>distcache</c>.</summary>
    public static string ServerProgram { get; private set; } = "";

    [OneTimeSetUp]
    public async Task PrecompileAsync()
    {
        NodeProgram = await Precompiled.GetAsync(typeof(TestRun).Assembly.Location);
        ServerProgram = await Precompiled.GetAsync(RepositoryRoot.ProgramOf("src/DistCache.Server"));
    }

    [OneTimeTearDown]
    public void DeleteCopies() => Precompiled.Delete();
}
