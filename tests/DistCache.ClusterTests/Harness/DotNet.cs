using System.ComponentModel;
using System.Diagnostics;

namespace DistCache.ClusterTests;

/// <summary>The SDK that runs these tests, for programs that a test builds in a folder of its own.</summary>
internal static class DotNet
{
    /// <summary>A build takes seconds; a busy machine may take many times as long.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    /// <summary>
    /// Nothing is fetched, so neither a cold package cache nor a lost network matters: what is built has no packages, except that the SDK would fetch
    /// one that checks a trimmable library. No build server stays behind. The analyzers have run in the build of the solution.
    /// </summary>
    private static readonly string[] BuildSwitches =
    [
        "--configuration",
        "Release",
        "-nodeReuse:false",
        "-p:UseSharedCompilation=false",
        "-p:IsTrimmable=false",
        "-p:NuGetAudit=false",
        "-p:RunAnalyzers=false",
    ];

    /// <summary>Where NuGet keeps the packages that this user has restored.</summary>
    public static string PackageCache =>
        Environment.GetEnvironmentVariable("NUGET_PACKAGES")
        ?? Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".nuget", "packages");

    public static string Program => Environment.GetEnvironmentVariable("DOTNET_HOST_PATH") ?? "dotnet";

    /// <summary>The folder of the repository that these tests were built in.</summary>
    public static string FindRepository()
    {
        for (var folder = new DirectoryInfo(AppContext.BaseDirectory); folder is not null; folder = folder.Parent)
        {
            if (File.Exists(Path.Combine(folder.FullName, "DistCache.sln")))
            {
                return folder.FullName;
            }
        }

        throw new DirectoryNotFoundException($"No folder above {AppContext.BaseDirectory} has DistCache.sln in it.");
    }

    /// <summary>Builds a project into <paramref name="output"/>. It needs no packages but those that the user's package cache has, unless the switches name a source.</summary>
    public static Task BuildAsync(string project, string output, params string[] switches) =>
        RunBuildAsync("build", project, output, switches);

    /// <summary>Makes a package of this version in <paramref name="output"/>.</summary>
    public static Task PackAsync(string project, string output, string version) =>
        RunBuildAsync("pack", project, output, [$"-p:PackageVersion={version}"]);

    private static async Task RunBuildAsync(string verb, string project, string output, string[] switches)
    {
        var noPackages = Directory.CreateDirectory(Path.Combine(Path.GetDirectoryName(project)!, "obj", "no-packages")).FullName;
        var (exitCode, text) = await RunAsync(
            Program,
            [verb, project, "--output", output, $"-p:RestoreSources={noPackages}", .. BuildSwitches, .. switches]
        );
        Assert.That(exitCode, Is.Zero, $"{project} does not compile:{Environment.NewLine}{text}");
    }

    /// <summary>Runs a program to its end; exit code -1 if there is no such program.</summary>
    public static async Task<(int ExitCode, string Output)> RunAsync(string program, string[] arguments)
    {
        using var process = new Process
        {
            StartInfo = new ProcessStartInfo(program, arguments) { RedirectStandardOutput = true, RedirectStandardError = true },
        };
        try
        {
            process.Start();
        }
        catch (Win32Exception e)
        {
            return (-1, e.Message);
        }

        using var timeout = new CancellationTokenSource(Patience);
        try
        {
            var output = await Task.WhenAll(
                process.StandardOutput.ReadToEndAsync(timeout.Token),
                process.StandardError.ReadToEndAsync(timeout.Token)
            );
            await process.WaitForExitAsync(timeout.Token);
            return (process.ExitCode, string.Concat(output));
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);
            throw new TimeoutException($"\"{program} {arguments[0]}\" did not end within {Patience.TotalMinutes:F0} minutes.");
        }
    }
}
