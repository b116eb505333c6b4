using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.ClusterTests;

/// <summary>A folder in place of a table behind the cache, with one file for each row. Saves fail while the folder is missing.</summary>
internal static class FileTable
{
    /// <summary>The setting with the path of the folder.</summary>
    public const string Folder = "TableFolder";

    /// <summary>The setting with the <see cref="SourceWrite"/>.</summary>
    public const string Write = "TableWrite";

    public static void AddTo(IHostApplicationBuilder builder)
    {
        var folder = builder.Configuration[Folder]!;
        builder.Services.AddSourcedCache<string, string>(
            "rows",
            load: (_, id, _) => new(Read(folder, id)),
            save: (_, id, value, _, _) => Save(folder, id, value),
            configure: options => options.Write = builder.Configuration.GetValue<SourceWrite>(Write)
        );
    }

    public static string? Read(string folder, string id) =>
        Path.Combine(folder, id) is var path && File.Exists(path) ? File.ReadAllText(path) : null;

    /// <summary>The move keeps readers from seeing half a row.</summary>
    private static ValueTask Save(string folder, string id, string value)
    {
        var unfinished = Path.Combine(folder, Path.GetRandomFileName());
        File.WriteAllText(unfinished, value);
        File.Move(unfinished, Path.Combine(folder, id), overwrite: true);
        return default;
    }
}
