namespace DistCache.ClusterTests;

/// <summary>Prepares the programs that most fixtures start, before the first test runs.</summary>
[SetUpFixture]
internal sealed class TestRun
{
    /// <summary>The .dll of this project as a node program.</summary>
    public static string NodeProgram { get; private set; } = "";

    /// <summary>The .dll of the command <c>distcache</c>.</summary>
    public static string ServerProgram { get; private set; } = "";

    /// <summary>The .dll of samples/WebApp.</summary>
    public static string ShopProgram { get; private set; } = "";

    /// <summary>
    /// A node of these tests lives for seconds, and would spend a third of its processor time on optimizing methods. With these values, which
    /// are hexadecimal, it optimizes only under a lasting load.
    /// </summary>
    [OneTimeSetUp]
    public void PostponeOptimizationInChildProcesses()
    {
        Environment.SetEnvironmentVariable("DOTNET_TC_CallCountingDelayMs", "200");
        Environment.SetEnvironmentVariable("DOTNET_TC_CallCountThreshold", "4000");
    }

    [OneTimeSetUp]
    public async Task PrecompileAsync()
    {
        NodeProgram = await Precompiled.GetAsync(typeof(TestRun).Assembly.Location);
        ServerProgram = await Precompiled.GetAsync(RepositoryRoot.ProgramOf("src/DistCache.Server"));
        ShopProgram = await Precompiled.GetAsync(RepositoryRoot.ProgramOf("samples/WebApp"));
    }

    [OneTimeTearDown]
    public async Task CleanUpAsync()
    {
        await Chromium.CloseAsync();
        StarterSample.DeleteShared();
        Precompiled.Delete();
    }
}
