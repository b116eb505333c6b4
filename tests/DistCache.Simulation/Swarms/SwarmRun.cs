namespace DistCache.Simulation;

/// <summary>The seed of a swarm that runs on this thread. Each <see cref="Simulation"/> that it creates takes both values.</summary>
internal sealed record SwarmRun(Conditions Conditions, Tally Tally)
{
    [field: ThreadStatic]
    public static SwarmRun? Current { get; private set; }

    public T Within<T>(Func<T> run)
    {
        Current = this;
        try
        {
            return run();
        }
        finally
        {
            Current = null;
        }
    }
}
