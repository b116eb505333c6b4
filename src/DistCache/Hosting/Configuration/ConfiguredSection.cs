using System.Globalization;
using System.Reflection;
using Microsoft.Extensions.Configuration;

namespace DistCache.Hosting;

/// <summary>A configuration section from which options are read. Finds the keys in it that are not options.</summary>
internal sealed class ConfiguredSection(IConfiguration configuration)
{
    /// <summary>All options, by section. Each type is named here, so that trimming keeps its properties.</summary>
    internal static readonly IReadOnlyDictionary<string, PropertyInfo[]> Known = new Dictionary<string, PropertyInfo[]>
    {
        [""] = typeof(DistCacheOptions).GetProperties(),
        ["Cluster"] = typeof(ClusterOptions).GetProperties(),
        ["Cluster:Tls"] = typeof(TlsOptions).GetProperties(),
        ["Memory"] = typeof(MemoryOptions).GetProperties(),
        ["Near"] = typeof(NearOptions).GetProperties(),
        ["Persistence"] = typeof(PersistenceOptions).GetProperties(),
        ["Replication"] = typeof(ReplicationOptions).GetProperties(),
        ["Hybrid"] = typeof(HybridOptions).GetProperties(),
    };

    private static IEnumerable<string> Times =>
        Known.SelectMany(static section =>
            section
                .Value.Where(static option => option.PropertyType == typeof(TimeSpan) || option.PropertyType == typeof(TimeSpan?))
                .Select(option => Join(section.Key, option.Name))
        );

    /// <summary>The section's path in the application's configuration; empty for the root.</summary>
    public string Path { get; } = (configuration as IConfigurationSection)?.Path ?? "";

    /// <summary>The section has no keys. Its name may be misspelt, or a file may be missing.</summary>
    public bool IsEmpty => !configuration.GetChildren().Any();

    /// <summary>Finds keys that have no effect, each with the option that was probably meant, or null.</summary>
    public IEnumerable<(string Key, string? Meant)> FindUnknown()
    {
        // The root of the configuration also contains unrelated keys, such as environment variables. There, only sections named like
        // DistCache's sections are checked.
        return Path.Length > 0 ? FindUnknown(configuration, "")
            : configuration.GetChildren().Any(static child => IsKnown("", child.Key))
                ? Known[""].SelectMany(section => FindUnknown(configuration.GetSection(section.Name), section.Name))
            : configuration.GetSection("DistCache").GetChildren().Any()
                ? [("DistCache", "the section itself: AddDistCache(configuration.GetSection(\"DistCache\"))")]
            : [];
    }

    /// <summary>Finds times that are plain numbers. .NET reads them as days, but most people mean seconds.</summary>
    public IEnumerable<(string Key, int Days)> FindTimesInDays()
    {
        foreach (var time in Times)
        {
            if (int.TryParse(configuration[time], NumberStyles.None, CultureInfo.InvariantCulture, out var days) && days > 0)
            {
                yield return (Join(Path, time), days);
            }
        }
    }

    private IEnumerable<(string Key, string? Meant)> FindUnknown(IConfiguration section, string path)
    {
        foreach (var child in section.GetChildren())
        {
            var inner = Join(path, child.Key);
            if (!IsKnown(path, child.Key))
            {
                yield return (Join(Path, inner), FindMeant(path, child.Key) is { } meant ? Join(Path, meant) : null);
            }
            else if (Known.Keys.FirstOrDefault(known => known.Equals(inner, StringComparison.OrdinalIgnoreCase)) is { } known)
            {
                foreach (var found in FindUnknown(child, known))
                {
                    yield return found;
                }
            }
        }
    }

    private static bool IsKnown(string path, string key) =>
        Known[path].Any(option => option.Name.Equals(key, StringComparison.OrdinalIgnoreCase));

    /// <summary>Finds an option with nearly this name, first in the same section, then in the others.</summary>
    private static string? FindMeant(string path, string key) =>
        Known
            .OrderByDescending(section => section.Key == path)
            .SelectMany(static section => section.Value, static (section, option) => (Path: Join(section.Key, option.Name), option.Name))
            .FirstOrDefault(option => IsSlipOf(key, option.Name))
            .Path;

    private static string Join(string path, string key) => path.Length == 0 ? key : $"{path}:{key}";

    /// <summary>
    /// True if the names differ only in separators, case and one typing error: a missing, additional or wrong letter, or two swapped ones.
    /// </summary>
    private static bool IsSlipOf(string typed, string name)
    {
        var a = typed.Replace("_", "", StringComparison.Ordinal).Replace("-", "", StringComparison.Ordinal).ToUpperInvariant();
        var b = name.ToUpperInvariant();
        while (a.Length > 0 && b.Length > 0 && (a[0] == b[0] || a[^1] == b[^1]))
        {
            (a, b) = a[0] == b[0] ? (a[1..], b[1..]) : (a[..^1], b[..^1]);
        }

        return (a.Length <= 1 && b.Length <= 1) || (a.Length == 2 && b.Length == 2 && a[0] == b[1] && a[1] == b[0]);
    }
}
