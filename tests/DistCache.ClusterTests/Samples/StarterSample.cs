namespace DistCache.ClusterTests;

/// <summary>
/// The ASP.NET Core sample of "Getting started", pasted into a new web project: the block itself is built, by default with the library that these tests use.
/// Its instances run in the folder of the build, which is read-only, as it may be in a container.
/// </summary>
/// <param name="library">How the project refers to the library.</param>
/// <param name="switches">What the build needs for that.</param>
internal sealed class StarterSample(string library, params string[] switches) : IDisposable
{
    private const string AssemblyName = "shop";

    /// <summary>What "dotnet new web" writes, and the reference. Warnings are errors here: a sample should have none.</summary>
    private readonly string _projectText = $"""
        <Project Sdk="Microsoft.NET.Sdk.Web">
          <PropertyGroup>
            <TargetFramework>net{Environment.Version.ToString(2)}</TargetFramework>
            <Nullable>enable</Nullable>
            <ImplicitUsings>enable</ImplicitUsings>
            <TreatWarningsAsErrors>true</TreatWarningsAsErrors>
            <UseAppHost>false</UseAppHost>
          </PropertyGroup>
          <ItemGroup>
            {library}
          </ItemGroup>
        </Project>
        """;

    /// <summary>
    /// ASP.NET Core finds this class by its attribute. It adds to the sample's health what a test must know before it kills an instance:
    /// whether the other one has a copy of everything.
    /// </summary>
    private const string CopiesCheck = """
        using DistCache;
        using Microsoft.Extensions.Diagnostics.HealthChecks;

        [assembly: HostingStartup(typeof(CopiesCheck))]

        internal sealed class CopiesCheck : IHostingStartup
        {
            public void Configure(IWebHostBuilder builder) =>
                builder.ConfigureServices(services => services.AddHealthChecks().AddCheck<Check>("copies"));

            private sealed class Check(DistCacheCluster cluster) : IHealthCheck
            {
                public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken) =>
                    await cluster.IsSafeToStopAsync(cancellationToken) ? HealthCheckResult.Healthy() : HealthCheckResult.Degraded();
            }
        }
        """;

    private static readonly Lazy<StarterSample> LazyShared = new(static () => new());
    private static readonly Lazy<Task> SharedBuild = new(static async () =>
    {
        await DotNet.BuildAsync(Shared.WriteProject(program: null), Shared.ContentRoot);
        await Precompiled.ReplaceLibrariesAsync(Shared.ContentRoot);
        Shared.Seal();
    });

    public StarterSample()
        : this($"""<Reference Include="DistCache" HintPath="{typeof(DistCacheOptions).Assembly.Location}" />""") { }

    private readonly DirectoryInfo _project = Directory.CreateTempSubdirectory("distcache-readme-");
    private bool _isNative;

    /// <summary>One build of the unchanged sample for all fixtures. Await <see cref="BuildSharedAsync"/> first.</summary>
    public static StarterSample Shared => LazyShared.Value;

    /// <summary>What the instances run, in the folder that is their content root.</summary>
    public string Assembly => Path.Combine(ContentRoot, $"{AssemblyName}.dll");

    /// <summary>The program and the arguments that start an instance.</summary>
    public string[] Command => _isNative ? [Path.Combine(ContentRoot, AssemblyName)] : [Programs.DotNet, Assembly];

    public string ContentRoot => Path.Combine(_project.FullName, "app");

    /// <summary>What the content root held before any instance ran.</summary>
    public string[] BuiltFiles { get; private set; } = [];

    public string[] ListFiles() =>
        [.. Directory.GetFileSystemEntries(ContentRoot, "*", SearchOption.AllDirectories).Order(StringComparer.Ordinal)];

    public static Task BuildSharedAsync() => SharedBuild.Value;

    public static void DeleteShared()
    {
        if (LazyShared.IsValueCreated)
        {
            Shared.Dispose();
        }
    }

    /// <summary>A page's only block of this language that contains the text.</summary>
    public static string BlockOf(string language, string text, string page = "docs/getting-started.md")
    {
        var blocks = File.ReadAllText(RepositoryRoot.Combine(page)).ReplaceLineEndings("\n").Split("\n```");
        var found = blocks.Where(block => block.StartsWith($"{language}\n", StringComparison.Ordinal) && block.Contains(text)).ToArray();
        Assert.That(found, Has.Length.EqualTo(1), $"{page} must have one block of {language} with \"{text}\" in it.");
        return found[0][language.Length..];
    }

    /// <param name="program">Replaces the sample of "Getting started".</param>
    public async Task BuildAsync(string? program = null)
    {
        await DotNet.BuildAsync(WriteProject(program), ContentRoot, switches);
        Seal();
    }

    /// <summary>Publishes a variant of the sample with Native AOT, and returns the warnings.</summary>
    public Task<string[]> PublishNativeAsync(string program)
    {
        _isNative = true;
        return DotNet.PublishNativeAsync(WriteProject(program), ContentRoot);
    }

    public void Dispose()
    {
        if (Directory.Exists(ContentRoot))
        {
            SetWritable(true);
        }

        _project.Delete(recursive: true);
    }

    private string WriteProject(string? program)
    {
        var project = Path.Combine(_project.FullName, $"{AssemblyName}.csproj");
        File.WriteAllText(project, _projectText);
        File.WriteAllText(Path.Combine(_project.FullName, "Program.cs"), program ?? BlockOf("csharp", "WebApplication.CreateBuilder"));
        File.WriteAllText(Path.Combine(_project.FullName, "CopiesCheck.cs"), CopiesCheck);

        // A new project has no files of others above it. MSBuild looks no further than these, and a project that this one refers to keeps its own.
        foreach (var file in (string[])["Directory.Build.props", "Directory.Build.targets", "Directory.Packages.props"])
        {
            File.WriteAllText(Path.Combine(_project.FullName, file), "<Project />");
        }

        return project;
    }

    private void Seal()
    {
        BuiltFiles = ListFiles();
        SetWritable(false);
    }

    private void SetWritable(bool isWritable)
    {
        if (!OperatingSystem.IsWindows())
        {
            var mode = UnixFileMode.UserRead | UnixFileMode.UserExecute;
            File.SetUnixFileMode(ContentRoot, isWritable ? mode | UnixFileMode.UserWrite : mode);
        }
    }
}
