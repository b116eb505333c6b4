using DistCache.TestHarness;

namespace DistCache.Simulation.Locks;

/// <summary>Lets the model checker Spin search all states of tests/models/electorate.pml.</summary>
[Category("Processes")]
[Category("Extended")]
public sealed class ElectorateModelTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    [Test]
    public async Task Model_InAllStates_HasOneHolderAtMost() =>
        Assert.That(await SearchAsync(), Does.Contain("errors: 0").And.Not.Contain("not completed").And.Not.Contain("too small"));

    [Test]
    public async Task Model_WithABrokenRule_HasTwoHolders([Values("ANY_HALF", "NO_SEAL", "NO_RECORDS", "NO_ADOPTION")] string fault) =>
        Assert.That(await SearchAsync($"-D{fault}"), Does.Contain("assertion violated (holders==1)"));

    private static async Task<string> SearchAsync(params string[] switches)
    {
        var (spin, gcc) = (Programs.Require("spin"), Programs.Require("gcc"));
        var folder = Directory.CreateTempSubdirectory("distcache-model-");
        try
        {
            var options = new ProcessOptions { WorkingDirectory = folder.FullName };
            File.Copy(RepositoryRoot.Combine("tests", "models", "electorate.pml"), Path.Combine(folder.FullName, "electorate.pml"));
            (await ChildProcess.RunAsync(spin, [.. switches, "-a", "electorate.pml"], options, Patience)).EnsureSuccess();
            (await ChildProcess.RunAsync(gcc, ["-DSAFETY", "-o", "pan", "pan.c"], options, Patience)).EnsureSuccess();
            return (await ChildProcess.RunAsync(Path.Combine(folder.FullName, "pan"), ["-E", "-w22"], options, Patience)).Log;
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }
}
