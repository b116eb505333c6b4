using System.IO.Compression;
using System.Text;

namespace DistCache.TestHarness;

/// <summary>Recorded accesses of real caches. They are not in the repository; docs/reference/benchmarks.md names their sources.</summary>
public static class PublicTraces
{
    private const string Variable = "DISTCACHE_TRACES_FOLDER";

    /// <summary>The keys of a trace, in the order of the accesses.</summary>
    /// <param name="name">The name of the file, without ".txt.gz".</param>
    /// <param name="folder">Null for the folder that the variable names.</param>
    /// <exception cref="FileNotFoundException">No folder is named, or the folder lacks the trace.</exception>
    public static List<byte[]> Read(string name, string? folder = null)
    {
        folder ??= Environment.GetEnvironmentVariable(Variable) ?? "";
        var path = Path.Combine(folder, $"{name}.txt.gz");
        if (folder.Length == 0 || !File.Exists(path))
        {
            throw new FileNotFoundException(
                $"The trace {path} was not found. Set {Variable} to the full path of a folder with the traces that docs/reference/benchmarks.md names."
            );
        }

        using var reader = new StreamReader(new GZipStream(File.OpenRead(path), CompressionMode.Decompress));
        return [.. reader.ReadToEnd().Split(['\r', '\n'], StringSplitOptions.RemoveEmptyEntries).Select(Encoding.UTF8.GetBytes)];
    }
}
