namespace DistCache.TestHarness;

/// <summary>The clone that this program was built in.</summary>
public static class RepositoryRoot
{
    public static string Folder => field ??= Find();

    public static string Combine(params string[] parts) => Path.Combine([Folder, .. parts]);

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
