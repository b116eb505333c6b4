using System.Text.RegularExpressions;

namespace DistCache.ClusterTests;

/// <summary>
/// Runs the build stage of the manual's Dockerfile without Docker. One folder stands for the user's machine and another for the image.
/// NuGet gets a home directory without feeds, and finds the library's dependencies in the package cache of these tests.
/// </summary>
internal sealed class ImageBuild : IDisposable
{
    /// <summary>The compiler for ReadyToRun would be a download, and takes longer than the rest.</summary>
    private const string PublishSwitches = " -p:PublishReadyToRun=false -p:NuGetAudit=false -nodeReuse:false -p:UseSharedCompilation=false";

    private static readonly TimeSpan WaitTimeout = TimeSpan.FromMinutes(4);

    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("distcache-image-");

    public ImageBuild() =>
        File.WriteAllText(
            Path.Combine(_root.CreateSubdirectory("home/.nuget/NuGet").FullName, "NuGet.Config"),
            "<configuration><packageSources><clear /></packageSources></configuration>"
        );

    private string Machine => Path.Combine(_root.FullName, "machine");

    private string Image => Path.Combine(_root.FullName, "image");

    /// <summary>Runs the page's commands from "dotnet pack" to "dotnet add package". The given package stands in for the first.</summary>
    public async Task CreateProjectAsync(string page, string packageFile, string version)
    {
        var lines = (await File.ReadAllLinesAsync(RepositoryRoot.Combine(page)))
            .Select(static line => line.Trim())
            .Where(static line => Regex.IsMatch(line, "^(dotnet|cd) "))
            .SkipWhile(static line => !line.StartsWith("dotnet pack ", StringComparison.Ordinal))
            .ToList();
        var folder = Regex.Match(lines[0], @" -o (\S+)").Groups[1].Value;
        Assert.That(Path.IsPathRooted(folder), Is.False, $"NuGet on Windows rejects the source {folder}.");
        string[] script =
        [
            $"mkdir {folder}",
            $"cp '{packageFile}' {folder}",
            .. lines[1..lines.IndexOf("dotnet add package DistCache")]
                .Select(static line => line.StartsWith("dotnet new web", StringComparison.Ordinal) ? $"{line} --no-restore" : line),
            $"dotnet add package DistCache --version {version} --no-restore",
            // The step that the manual asks for before the Dockerfile.
            "cp -r ../packages packages",
        ];
        await RunAsync(string.Join(" && ", script), Directory.CreateDirectory(Path.Combine(Machine, "clone")).FullName);
    }

    public async Task RunFirstStageAsync()
    {
        var lines = StarterSample.BlockOf("dockerfile", "FROM", "docs/operating/platforms.md").Split('\n');
        var folder = Image;
        foreach (
            var line in lines.Where(static line => line is not ("" or ['#', ..])).Skip(1).TakeWhile(static line => line[..4] != "FROM")
        )
        {
            // Absolute paths lead into the image.
            switch (line.Replace(" /", $" {Image}/", StringComparison.Ordinal).Split(' ', 2))
            {
                case ["WORKDIR", var path]:
                    folder = Directory.CreateDirectory(path).FullName;
                    break;
                case ["COPY", ". ."]:
                    await RunAsync($"cp -r '{Machine}/shop/.' .", folder);
                    Directory.Delete(Machine, recursive: true);
                    break;
                case ["RUN", var command]:
                    await RunAsync(
                        command + (command.StartsWith("dotnet publish", StringComparison.Ordinal) ? PublishSwitches : ""),
                        folder
                    );
                    break;
                default:
                    throw new NotSupportedException($"The test cannot run this line of the Dockerfile: {line}");
            }
        }
    }

    public IEnumerable<string> ListPublishedFiles() => new DirectoryInfo(Path.Combine(Image, "app")).GetFiles().Select(file => file.Name);

    public void Dispose() => _root.Delete(recursive: true);

    private async Task RunAsync(string command, string folder)
    {
        var home = Path.Combine(_root.FullName, "home");
        var options = new ProcessOptions
        {
            WorkingDirectory = folder,
            Environment =
            {
                ["HOME"] = home,
                ["DOTNET_CLI_HOME"] = home,
                ["DOTNET_GENERATE_ASPNET_CERTIFICATE"] = "false",
                ["DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE"] = "true",
                ["NUGET_PACKAGES"] = Path.Combine(home, "packages"),
                ["NUGET_FALLBACK_PACKAGES"] = DotNet.PackageCache,
            },
        };
        (await ChildProcess.RunAsync("sh", ["-c", command], options, WaitTimeout)).EnsureSuccess();
    }
}
