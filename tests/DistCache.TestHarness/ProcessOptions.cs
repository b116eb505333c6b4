namespace DistCache.TestHarness;

/// <summary>How a <see cref="ChildProcess"/> is started.</summary>
public sealed class ProcessOptions
{
    public string? WorkingDirectory { get; init; }

    /// <summary>Added to the environment of this process. A null value removes a variable.</summary>
    public Dictionary<string, string?> Environment { get; } = [];

    /// <summary>False leaves <see cref="ChildProcess.Output"/> empty: for a process that answers very many commands.</summary>
    public bool KeepsOutput { get; init; } = true;

    /// <summary>Also gets each line of the standard output.</summary>
    public TextWriter? EchoOutput { get; init; }

    /// <summary>Also gets each line of the standard error.</summary>
    public TextWriter? EchoErrors { get; init; }
}
