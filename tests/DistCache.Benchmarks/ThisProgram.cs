namespace DistCache.Benchmarks;

/// <summary>Starts the benchmarks again, as another process. Its errors go to this one's console.</summary>
internal static class ThisProgram
{
    /// <summary>For a process that answers lines of its input.</summary>
    /// <param name="words">Its arguments.</param>
    /// <param name="launcher">A command that becomes the process, if it is not to start as it is.</param>
    public static ChildProcess Start(string[] words, string[]? launcher = null) => Start(words, launcher, output: null);

    /// <summary>For a process that answers lines of its input, and has these environment variables.</summary>
    public static ChildProcess Start(string[] words, Dictionary<string, string?> environment) =>
        Start(words, launcher: null, output: null, environment);

    /// <summary>Runs it to its end, however long its measurement takes, and prints what it prints.</summary>
    /// <inheritdoc cref="Start(string[], string[])"/>
    public static void Run(string[] words, string[]? launcher = null) =>
        Start(words, launcher, Console.Out).WaitForExitAsync(Timeout.InfiniteTimeSpan).GetAwaiter().GetResult().EnsureSuccess();

    private static ChildProcess Start(
        string[] words,
        string[]? launcher,
        TextWriter? output,
        Dictionary<string, string?>? environment = null
    )
    {
        var host = Environment.ProcessPath!;
        string[] program = Path.GetFileNameWithoutExtension(host) == "dotnet" ? [host, typeof(ThisProgram).Assembly.Location] : [host];
        string[] all = [.. launcher ?? [], .. program, .. words];
        ProcessOptions options = new() { EchoOutput = output, EchoErrors = Console.Error };
        foreach (var (name, value) in environment ?? [])
        {
            options.Environment[name] = value;
        }

        return ChildProcess.Start(all[0], all[1..], options);
    }
}
