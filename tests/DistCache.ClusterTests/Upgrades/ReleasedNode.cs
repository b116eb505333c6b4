using System.Collections.Concurrent;
using System.Formats.Tar;
using System.Security.Cryptography;
using System.Text;

namespace DistCache.ClusterTests;

/// <summary>
/// The node program of these tests with the library as it was released. The library's sources come from the repository's own history. The
/// program is today's files at the top of the <c>Node</c> folder, which therefore use the API of release 0.1 only. Later releases
/// also get files of <c>Node/Additions</c>, and releases from 0.5 on get <c>Node/Features</c>.
/// </summary>
internal static class ReleasedNode
{
    private const string Name = "ReleasedNode";

    private const string PlainProgram = "await DistCache.ClusterTests.NodeHost.RunAsync(DistCache.ClusterTests.NodeHost.Build(args[1..]));";

    private const string FarmProgram = $$"""
        if (args[0] == "{{FarmNode.Role}}")
        {
            await NodeHost.RunAsync(VisitorNode.Map(VisitorNode.CreateBuilder(args[1..]).Build()));
            return;
        }

        """;

    private const string FeatureBuild = "FeatureNode.Build(args[1..])";

    private const string FeatureHost = $"var host = args[0] == FeatureNode.Role ? {FeatureBuild} : ";

    private const string FeatureReferences = """
        <ProjectReference Include="../src/*/DistCache.DistributedLock.csproj;../src/*/DistCache.FusionCache.csproj" />
        <ProjectReference Include="../src/*/DistCache.SignalR.csproj" />
        <PackageReference Include="ZiggyCreatures.FusionCache.Serialization.SystemTextJson" />
        """;

    private const string ProjectText = """
        <Project Sdk="Microsoft.NET.Sdk">
          <PropertyGroup>
            <OutputType>Exe</OutputType>
            <UseAppHost>false</UseAppHost>
          </PropertyGroup>
          <ItemGroup>
            <FrameworkReference Include="Microsoft.AspNetCore.App" />
            <ProjectReference Include="../src/*/DistCache.csproj;../src/*/DistCache.Redis.csproj" />
            <Using Include="DistCache.TestHarness" />
          </ItemGroup>
        </Project>
        """;

    private static readonly ConcurrentDictionary<string, Lazy<Task<string>>> Builds = new();

    private static string Tests => RepositoryRoot.Combine("tests", "DistCache.ClusterTests");

    /// <summary>
    /// The path of the program's .dll. The build is kept in obj/released under the hash of the commit and of the program's sources, so
    /// all tests and later runs share it.
    /// </summary>
    /// <param name="release">The version of a release, such as "0.1".</param>
    public static Task<string> GetProgramAsync(string release) =>
        Builds.GetOrAdd(release, static release => new(() => FindOrBuildAsync(release))).Value;

    private static async Task<string> FindOrBuildAsync(string release)
    {
        var (commit, files) = (Releases.CommitOf(release), ReadFiles(release));
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', [commit, .. files.Values])));
        var folder = Path.Combine(Tests, "obj", "released", $"{release}-{Convert.ToHexStringLower(hash)[..16]}");
        if (!Directory.Exists(folder))
        {
            // A build that is interrupted leaves nothing under the final name.
            var unfinished = $"{folder}.{Environment.ProcessId}";
            await BuildAsync(commit, files, unfinished);
            Directory.Move(unfinished, folder);
        }

        // The tests start a release too seldom for a ReadyToRun copy to pay.
        return Path.Combine(folder, $"{Name}.dll");
    }

    /// <summary>The texts of the program's project, by file name.</summary>
    private static SortedDictionary<string, string> ReadFiles(string release)
    {
        string[] of02 = [nameof(HybridCommands), nameof(AtomicCommands), nameof(MessageCommands)];
        (string Program, string[] Additions) node = release switch
        {
            "0.1" => (PlainProgram, []),
            "0.2" => (ProgramWithAdditions(registration: "", commands: "changes"), of02),
            _ => (
                ProgramWithAdditions("CoordinationCommands.AddTo(builder);", "new CoordinationCommands(host.Services, changes)"),
                [.. of02, nameof(CoordinationCommands), nameof(TermReporter)]
            ),
        };
        if (Releases.IsAtLeast(release, "0.4"))
        {
            node = (node.Program.Replace("var host = ", $"{FarmProgram}var host = "), [.. node.Additions, nameof(VisitorNode)]);
        }

        List<string> paths =
        [
            .. Directory.GetFiles(Path.Combine(Tests, "Node"), "*.cs"),
            RepositoryRoot.Combine("tests", "DistCache.TestHarness", $"{nameof(StarvationMeter)}.cs"),
            .. node.Additions.Select(static name => Path.Combine(Tests, "Node", "Additions", $"{name}.cs")),
        ];

        var project = ProjectText;
        if (Releases.IsAtLeast(release, "0.5"))
        {
            paths.AddRange(Directory.GetFiles(Path.Combine(Tests, "Node", "Features"), "*.cs"));
            paths.Add(Path.Combine(Tests, "Node", "Additions", $"{nameof(FarmHub)}.cs"));
            node.Program = node.Program.Replace("var host = ", FeatureHost);
            project = project.Replace("</ItemGroup>", $"{FeatureReferences}</ItemGroup>");
        }

        if (Releases.IsAtLeast(release, "0.7"))
        {
            paths.Add(Path.Combine(Tests, "Node", "Additions", $"{nameof(HybridExtensionRoutes)}.cs"));
            node.Program = node.Program.Replace(FeatureBuild, $"{nameof(HybridExtensionRoutes)}.Map({FeatureBuild})");
        }

        return new(paths.ToDictionary(static path => Path.GetFileName(path), File.ReadAllText), StringComparer.Ordinal)
        {
            [$"{Name}.csproj"] = project,
            ["Program.cs"] = node.Program,
        };
    }

    private static string ProgramWithAdditions(string registration, string commands) =>
        $$"""
            using DistCache;
            using DistCache.ClusterTests;
            using Microsoft.Extensions.DependencyInjection;

            var host = NodeHost.Build(args[1..], builder =>
            {
                builder.Services.AddDistCacheHybridCache();
                {{registration}}
                if (builder.Configuration["RedisPort"] is { } port)
                {
                    builder.Services.AddDistCacheRedisPort($"127.0.0.1:{port}");
                }
            });
            var cache = host.Services.GetRequiredService<Microsoft.Extensions.Caching.Hybrid.HybridCache>();
            var cluster = host.Services.GetRequiredService<DistCacheCluster>();
            var items = host.Services.GetService<SourcedCache<string, string>>();
            var changes = new AtomicCommands(host.Services.GetRequiredService<IDistCache>(), cluster, items);
            await NodeHost.RunAsync(host, new HybridCommands(cache, new MessageCommands(cluster, {{commands}}.DoAsync).DoAsync).DoAsync);
            """;

    private static async Task BuildAsync(string commit, SortedDictionary<string, string> files, string output)
    {
        await Git.RequireAsync(commit);

        // Outside of the repository, whose build rules are today's.
        var folder = Directory.CreateTempSubdirectory("distcache-released-");
        try
        {
            var archive = Path.Combine(folder.FullName, "library.tar");
            string[] paths = ["src", "Directory.Build.props", "Directory.Packages.props", "README.md"];
            await Git.RunAsync(["archive", "--format=tar", "--output", archive, commit, .. paths]);
            await TarFile.ExtractToDirectoryAsync(archive, folder.FullName, overwriteFiles: false);
            var node = folder.CreateSubdirectory("node").FullName;
            foreach (var (name, text) in files)
            {
                await File.WriteAllTextAsync(Path.Combine(node, name), text);
            }

            // The released sources passed the compiler of their time.
            await DotNet.BuildAsync(Path.Combine(node, $"{Name}.csproj"), output, "-p:TreatWarningsAsErrors=false");
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }
}
