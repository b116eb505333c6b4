namespace DistCache.Simulation.Checkers;

/// <summary>Checks that no node has logged an error, and that no handler has thrown.</summary>
internal sealed class NoErrors : IChecker
{
    public void CheckQuiet(Simulation simulation) => Assert.That(simulation.Trace.Errors, Is.Empty, () => simulation.Describe());
}
