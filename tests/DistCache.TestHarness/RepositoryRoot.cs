namespace DistCache.TestHarness;

/// <summary>The clone that this program was built in.</summary>
public static class RepositoryRoot
{
    public static string Folder => field ??= Find();

    public static string Combine(params string[] parts) => Path.Combine([Folder, .. parts]);

    /// <summary>The .dll of another project, such as "samples/WebApp", in the configuration of this program.</summary>
    public static string ProgramOf(string project)
    {
        // The last folders are the same for all projects: bin/Release/net10.0.
        var output = new DirectoryInfo(AppContext.BaseDirectory);
        return Combine(project, "bin", output.Parent!.Name, output.Name, $"{Path.GetFileName(project)}.dll");
    }

    private static string Find()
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
}
