namespace DistCache.Simulation.Deployments;

/// <summary>The ways in which a run can fail.</summary>
internal enum Cause
{
    /// <summary>A read missed, although a member had the entry.</summary>
    Miss,

    /// <summary>A read returned a replaced value, although a member had the later value.</summary>
    OldValue,

    /// <summary>No process has an acknowledged value, although no fault has destroyed its last copy.</summary>
    Loss,

    /// <summary>A renewing lock had two holders, or its token has not risen.</summary>
    SecondHolder,

    /// <summary>A lock that nobody held was reported as held.</summary>
    FalseNull,

    /// <summary>The first lock call of an instance was refused in a sound cluster.</summary>
    FirstLock,

    /// <summary>A call still failed when the time for the recovery was over.</summary>
    NoRecovery,

    /// <summary>A node has logged an error, or a call has thrown an exception that is not documented.</summary>
    Error,
}

/// <summary>Collects the broken promises of a run. The run goes on, so that one cause does not hide another.</summary>
internal sealed class Findings(Simulation simulation)
{
    private readonly SortedDictionary<Cause, List<string>> _found = [];

    public void Add(Cause cause, string what)
    {
        simulation.Trace.Write(simulation.Elapsed, "WRONG", $"{cause}: {what}");
        (_found.TryGetValue(cause, out var known) ? known : _found[cause] = []).Add($"at {simulation.Elapsed.TotalSeconds:F3}: {what}");
    }

    /// <summary>The first line of the failure names all causes, and the next lines give the first case of each.</summary>
    public void Check()
    {
        if (_found.Count > 0)
        {
            var cases = _found.Select(static found => $"{found.Key} ({found.Value.Count}), first {found.Value[0]}");
            Assert.Fail($"{string.Join(", ", _found.Keys)}\n{string.Join('\n', cases)}{simulation.Describe()}");
        }
    }
}
