using System.IO.Compression;
using System.Text.Json.Nodes;
using System.Xml.Linq;

namespace DistCache.ClusterTests;

/// <summary>The library as others get it: a clone of the repository's committed state, and the package that this makes.</summary>
internal sealed class ClonedLibrary : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-clone-");

    /// <summary>One that no package cache has.</summary>
    private readonly string _version = $"0.0.1-test.{Guid.NewGuid():N}";

    public string Version => _version;

    public string PackageFile => Path.Combine(Feed, $"DistCache.{_version}.nupkg");

    /// <summary>Below a folder "src" and with spaces, because the build must not depend on the folders above the clone.</summary>
    private string Root => Path.Combine(_folder.FullName, "src", "my projects", "DistCache");

    private string Project => Path.Combine(Root, "src", "DistCache", "DistCache.csproj");

    private string Feed => Path.Combine(_folder.FullName, "feed");

    /// <summary>Ends the test as ignored where git cannot clone the repository, as in a source archive.</summary>
    public async Task CreateAsync()
    {
        await Git.RequireAsync("HEAD");
        await Git.RunAsync("clone", "--quiet", "--depth", "1", new Uri(RepositoryRoot.Folder).AbsoluteUri, Root);
        await DotNet.PackAsync(Project, Feed, _version);
    }

    /// <summary>Adds a further package of the repository to the local feed, unless the feed has it.</summary>
    public Task PackAsync(string name) =>
        File.Exists(Path.Combine(Feed, $"{name}.{_version}.nupkg"))
            ? Task.CompletedTask
            : DotNet.PackAsync(Path.Combine(Root, "src", name, $"{name}.csproj"), Feed, _version);

    /// <summary>The value that MSBuild computes for a property of a project in the clone.</summary>
    public async Task<string> ReadPropertyAsync(string project, string name) =>
        (await ChildProcess.RunAsync(Programs.DotNet, ["msbuild", Path.Combine(Root, project), $"-getProperty:{name}", "-nodeReuse:false"]))
            .EnsureSuccess()
            .Output.Trim();

    /// <summary>What the package brings into an application: names and lowest versions.</summary>
    public IEnumerable<string> ReadDependencies(string name = "DistCache")
    {
        using var package = ZipFile.OpenRead(Path.Combine(Feed, $"{name}.{_version}.nupkg"));
        using var specification = package
            .Entries.Single(static entry => entry.FullName.EndsWith(".nuspec", StringComparison.Ordinal))
            .Open();
        return
        [
            .. XDocument
                .Load(specification)
                .Descendants()
                .Where(static element => element.Name.LocalName is "dependency" or "frameworkReference")
                .Select(static element =>
                    string.Join(
                        ' ',
                        element
                            .Attributes()
                            .Where(static attribute => attribute.Name != "exclude")
                            .Select(static attribute => attribute.Value)
                    )
                ),
        ];
    }

    /// <summary>The files that an application which uses the package offers to editors as schemas of appsettings.json.</summary>
    public async Task<string[]> ReadSchemasAsync()
    {
        var unpacked = Path.Combine(_folder.FullName, "unpacked");
        await ZipFile.ExtractToDirectoryAsync(Path.Combine(Feed, $"DistCache.{_version}.nupkg"), unpacked, overwriteFiles: true);
        var targets = Path.Combine(unpacked, "buildTransitive", "net10.0", "DistCache.targets");
        var result = await ChildProcess.RunAsync(Programs.DotNet, ["msbuild", targets, "-getItem:JsonSchemaSegment", "-nodeReuse:false"]);
        var items = JsonNode.Parse(result.EnsureSuccess().Output)!["Items"]!["JsonSchemaSegment"]!.AsArray();
        return [.. items.Select(static item => (string)item!["FullPath"]!)];
    }

    /// <summary>An application that refers to the project in the clone.</summary>
    public StarterSample ReferToProject() => new($"""<ProjectReference Include="{Project}" />""");

    /// <summary>
    /// An application that takes the package from a local folder. It is unpacked in a folder of its own, so that nothing of it stays in the user's package cache. That
    /// cache has the packages that the library itself needs, because these tests were built with them.
    /// </summary>
    public StarterSample ReferToPackages(params string[] names) => ReferToPackages([.. names.Select(name => (name, _version))]);

    /// <inheritdoc cref="ReferToPackages(string[])"/>
    public StarterSample ReferToPackages(params (string Name, string Version)[] packages) =>
        new(
            string.Concat(
                packages.Select(static package => $"""<PackageReference Include="{package.Name}" Version="{package.Version}" />""")
            ),
            $"-p:RestoreSources={Feed}",
            $"-p:RestorePackagesPath={Path.Combine(_folder.FullName, "packages")}",
            $"-p:RestoreFallbackFolders={DotNet.PackageCache}"
        );

    public void Dispose() => _folder.Delete(recursive: true);
}
