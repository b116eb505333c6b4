using System.Reflection;
using Microsoft.Extensions.Configuration;

namespace DistCache.Hosting;

/// <summary>What a configuration key is to DistCache.</summary>
internal enum SettingKind
{
    /// <summary>An option, or an entry of a list.</summary>
    Option,

    /// <summary>A section of options. A value of its own has no effect.</summary>
    Section,

    /// <summary>A key in a section that has no option of this name.</summary>
    Unknown,

    /// <summary>A key below an option that takes a single value.</summary>
    BelowOption,
}

/// <summary>A key that the configuration has.</summary>
/// <param name="Kind">What the key is.</param>
/// <param name="Source">The key in the application's configuration, with its whole path and its value.</param>
/// <param name="Path">
/// The path in <see cref="OptionKeys"/> of the option or section that the key is, or otherwise of the one that contains the key.
/// </param>
/// <param name="Option">The option, if the key is one or is below one.</param>
internal sealed record Setting(SettingKind Kind, IConfigurationSection Source, string Path, PropertyInfo? Option = null);

/// <summary>A configuration section from which options are read.</summary>
internal sealed class ConfiguredSection(IConfiguration configuration)
{
    /// <summary>The section's path in the application's configuration; empty for the root.</summary>
    public string Path { get; } = (configuration as IConfigurationSection)?.Path ?? "";

    /// <summary>The section has no keys. Its name may be misspelt, or a file may be missing.</summary>
    public bool IsEmpty => !configuration.GetChildren().Any();

    /// <summary>The application has passed its whole configuration, although the options are in the section "DistCache".</summary>
    public bool IsRootInPlaceOfSection =>
        Path.Length == 0 && !ReadSettings().Any() && configuration.GetSection("DistCache").GetChildren().Any();

    /// <summary>Reads all keys, each section before the keys in it.</summary>
    public IEnumerable<Setting> ReadSettings() =>
        configuration is IConfigurationSection { Path.Length: > 0 } section
            ? ReadSection(section, "")
            // The root of the configuration also contains unrelated keys, such as environment variables.
            : configuration
                .GetChildren()
                .Where(static child => OptionKeys.Find("", child.Key) is not null)
                .SelectMany(child => Read(child, ""));

    /// <summary>The key in the application's configuration for a path in <see cref="OptionKeys"/>.</summary>
    public string KeyOf(string path) => OptionKeys.Join(Path, path);

    private static IEnumerable<Setting> ReadSection(IConfigurationSection section, string path) =>
        section.GetChildren().SelectMany(child => Read(child, path)).Prepend(new Setting(SettingKind.Section, section, path));

    private static IEnumerable<Setting> Read(IConfigurationSection key, string section)
    {
        if (OptionKeys.Find(section, key.Key) is not { } option)
        {
            return [new Setting(SettingKind.Unknown, key, section)];
        }

        var path = OptionKeys.Join(section, option.Name);
        return OptionKeys.Sections.ContainsKey(path)
            ? ReadSection(key, path)
            : ReadOption(key, path, option, isList: option.PropertyType == typeof(IList<string>));
    }

    private static IEnumerable<Setting> ReadOption(IConfigurationSection key, string path, PropertyInfo option, bool isList)
    {
        IConfigurationSection[] children = [.. key.GetChildren()];

        // A key without value and children is an explicit null, which takes back what an earlier source has set.
        if (key.Value is not null || children.Length == 0)
        {
            yield return new Setting(SettingKind.Option, key, path, option);
        }

        foreach (var child in children)
        {
            foreach (
                var setting in isList ? ReadOption(child, path, option, isList: false) : [new(SettingKind.BelowOption, child, path, option)]
            )
            {
                yield return setting;
            }
        }
    }
}
