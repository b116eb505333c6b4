namespace DistCache.TestHarness;

/// <summary>How a <see cref="ChildProcess"/> ended, and what it printed.</summary>
public sealed record ProcessResult(string Command, int ExitCode, string Output, string Errors)
{
    public string Log => Output + Errors;

    /// <summary>Throws, with all that the process printed, unless the exit code is 0.</summary>
    public ProcessResult EnsureSuccess() =>
        ExitCode == 0 ? this : throw new InvalidOperationException($"{Command} ended with exit code {ExitCode}.\n{Log}");
}
