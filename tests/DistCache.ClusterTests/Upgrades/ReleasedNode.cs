using System.Formats.Tar;

namespace DistCache.ClusterTests;

/// <summary>
/// The node program of these tests with the library as it was released. The library's sources come from the repository's own history; the program is
/// today's <c>Node</c> folder, which therefore uses the released API only.
/// </summary>
/// <param name="release">The version of a release, such as "0.1".</param>
/// <param name="hasHybridCache">The program also has the <see cref="HybridCommands"/>, which need release 0.2.</param>
internal sealed class ReleasedNode(string release, bool hasHybridCache = false) : IDisposable
{
    private const string Name = "ReleasedNode";

    private const string PlainProgram = "await DistCache.ClusterTests.NodeHost.RunAsync(DistCache.ClusterTests.NodeHost.Build(args[1..]));";

    private const string HybridProgram = """
        using DistCache.ClusterTests;
        using Microsoft.Extensions.DependencyInjection;

        var host = NodeHost.Build(args[1..], builder => builder.Services.AddDistCacheHybridCache());
        var cache = host.Services.GetRequiredService<Microsoft.Extensions.Caching.Hybrid.HybridCache>();
        await NodeHost.RunAsync(host, new HybridCommands(cache, (_, reply) => Task.FromResult(reply)).DoAsync);
        """;

    private static readonly Dictionary<string, string> Commits = new()
    {
        ["0.1"] = "05dc9016b98a81305819d34c17690cdd1530c147",
        ["0.2"] = "2fe90b5fb84364a6a53da0606544dc0c39531487",
    };

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-released-");

    /// <summary>The path of the program's .dll.</summary>
    public string Program => Path.Combine(_folder.FullName, "program", $"{Name}.dll");

    private string Commit => Commits[release];

    /// <summary>Ends the test as ignored where the history does not have the commit: in a source archive, or a shallow clone.</summary>
    public async Task BuildAsync()
    {
        var root = DotNet.FindRepository();
        await ExtractLibraryAsync(root);
        var project = Path.Combine(_folder.FullName, "node", $"{Name}.csproj");
        Directory.CreateDirectory(Path.GetDirectoryName(project)!);
        await File.WriteAllTextAsync(project, ProjectText(Path.Combine(root, "tests", "DistCache.ClusterTests")));
        await File.WriteAllTextAsync(Path.Combine(_folder.FullName, "node", "Program.cs"), hasHybridCache ? HybridProgram : PlainProgram);

        // The released sources passed the analyzers of their time.
        await DotNet.BuildAsync(project, Path.GetDirectoryName(Program)!, "-p:RunAnalyzers=false", "-p:TreatWarningsAsErrors=false");
    }

    public void Dispose() => _folder.Delete(recursive: true);

    private async Task ExtractLibraryAsync(string root)
    {
        var archive = Path.Combine(_folder.FullName, "library.tar");
        string[] paths = ["src/DistCache", "Directory.Build.props", "Directory.Packages.props", "README.md"];
        var (exitCode, output) = await DotNet.RunAsync(
            "git",
            ["-C", root, "archive", "--format=tar", "--output", archive, Commit, .. paths]
        );
        if (exitCode != 0)
        {
            Assert.Ignore($"Git cannot give the released build, commit {Commit}; a full clone has it. It says: {output.Trim()}");
        }

        await TarFile.ExtractToDirectoryAsync(archive, _folder.FullName, overwriteFiles: false);
    }

    private string ProjectText(string tests) =>
        $"""
            <Project Sdk="Microsoft.NET.Sdk">
              <PropertyGroup>
                <OutputType>Exe</OutputType>
                <UseAppHost>false</UseAppHost>
                <AllowUnsafeBlocks>true</AllowUnsafeBlocks>
              </PropertyGroup>
              <ItemGroup>
                <FrameworkReference Include="Microsoft.AspNetCore.App" />
                <ProjectReference Include="../src/DistCache/DistCache.csproj" />
                <Compile Include="{System.Security.SecurityElement.Escape(tests)}/Node/*.cs" />
                <Compile Include="{System.Security.SecurityElement.Escape(tests)}/Node/Additions/HybridCommands.cs" Condition="{hasHybridCache}" />
              </ItemGroup>
            </Project>
            """;
}
