using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Reports configuration keys that would be ignored silently. It rejects misspelt and misplaced options, and keys that make an open cluster
/// look closed. For the others it only logs a warning: they may belong to a newer release, whose configuration must still start this one.
/// A strict node rejects them all. No message contains the value of such a key, which may be a secret.
/// </summary>
internal sealed class ConfigurationKeysValidator(IEnumerable<ConfiguredSection> sections, ILoggerFactory? loggers = null)
    : IValidateOptions<DistCacheOptions>
{
    private const string PassTheSection = "Did you mean the section itself: AddDistCache(configuration.GetSection(\"DistCache\"))?";

    private static readonly string[] WordsForOff = ["false", "0", "n", "no", "off", "disable", "disabled", "none"];

    private bool _hasWarned;

    public ValidateOptionsResult Validate(string? name, DistCacheOptions options)
    {
        if (name is not (null or ""))
        {
            // Named options are not read from these sections.
            return ValidateOptionsResult.Skip;
        }

        var settings = sections
            .SelectMany(static section => section.ReadSettings(), static (section, setting) => (Section: section, Setting: setting))
            .Where(found => !options.SectionsOfPackages.Contains(found.Setting.Source.Path))
            .DistinctBy(static found => (found.Setting.Source.Path, found.Setting.Source.Value))
            .Select(found => (found.Section, found.Setting, Failure: FindFailure(found.Section, found.Setting, options.Cluster)))
            .ToArray();
        var others = settings.Where(static found => found.Failure is null).Select(static found => (found.Section, found.Setting));
        List<string> failures = [.. settings.Select(static found => found.Failure).OfType<string>()];
        if (options.Strict)
        {
            failures.AddRange(IgnoredSettings.AsFailures(logger => Warn(logger, others)));
        }

        if (loggers is not null && !Interlocked.Exchange(ref _hasWarned, true))
        {
            var logger = new SafeLogger(loggers.CreateLogger("DistCache"));
            WarnOfMergedLists(logger);
            if (!options.Strict)
            {
                Warn(logger, others);
            }
        }

        if (sections.Any(static section => section.IsRootInPlaceOfSection && !section.HasKnownKey))
        {
            failures.Add($"The configuration key DistCache has no effect. {PassTheSection}");
        }

        return failures.Count > 0 ? ValidateOptionsResult.Fail(failures) : ValidateOptionsResult.Success;
    }

    private static string? FindFailure(ConfiguredSection section, Setting setting, ClusterOptions cluster)
    {
        var (key, value) = (setting.Source.Path, setting.Source.Value?.Trim());
        return setting switch
        {
            { Kind: SettingKind.Section, Path: "Cluster:Tls" }
                when value is { Length: > 0 } && !WordsForOff.Contains(value, StringComparer.OrdinalIgnoreCase) && !cluster.Tls.IsOn =>
                $"The configuration key {key} has a value, but only a certificate turns TLS on, so the node would start without TLS. "
                    + $"Set {section.KeyOf("Cluster:Tls:CertificatePath")}, or remove the value.",
            { Kind: SettingKind.Unknown, Path: "Cluster" }
                when setting.Source.Key.Equals("Secret", StringComparison.OrdinalIgnoreCase)
                    && value is { Length: > 0 }
                    && cluster.SharedSecret is null =>
                $"The configuration key {key} has no effect, so the node would start without a secret. "
                    + $"Rename the key to {section.KeyOf("Cluster:SharedSecret")}. Or move it to {section.KeyOf("Secret")}.",

            // Release 0.2 did not read this section, so an application may keep settings of its own there, such as KeyPath.
            { Kind: SettingKind.Unknown, Path: "DataProtection" } => null,
            { Kind: SettingKind.Unknown } when KeySuggestions.IsCertainMistake(setting.Source.Key) =>
                $"The configuration key {key} has no effect. {Suggest(section, setting)}{ListKeys(section, setting.Path)}.",
            _ => null,
        };
    }

    /// <summary>Only a warning with Strict too, because the merge may be intended, and release 0.4 starts with such a list.</summary>
    private void WarnOfMergedLists(ILogger logger)
    {
        foreach (var (key, sources) in sections.SelectMany(static section => section.FindMergedLists()).Distinct())
        {
            Log.ListMerged(logger, key, sources);
        }
    }

    private void Warn(ILogger logger, IEnumerable<(ConfiguredSection, Setting)> settings)
    {
        List<string> unknown = sections.Any(static section => section.IsRootInPlaceOfSection && section.HasKnownKey)
            ? [$"DistCache ({PassTheSection})"]
            : [];
        unknown.AddRange(sections.Select(DescribeSkippedSecret).OfType<string>().Distinct());
        foreach (var (section, setting) in settings)
        {
            var (key, value) = (setting.Source.Path, setting.Source.Value ?? "");
            switch (setting.Kind)
            {
                case SettingKind.Unknown
                    when setting.Path.Length == 0 && setting.Source.Key.Equals("Redis", StringComparison.OrdinalIgnoreCase):
                    unknown.Add($"{key} (Pass this section to AddDistCacheRedisPort of the package DistCache.Redis)");
                    break;
                case SettingKind.Unknown:
                    unknown.Add($"{key} ({(Suggest(section, setting) is { } meant ? meant.TrimEnd() : ListKeys(section, setting.Path))})");
                    break;
                case SettingKind.BelowOption:
                    unknown.Add($"{key} ({section.KeyOf(setting.Path)} takes plain values, and has no keys)");
                    break;
                case SettingKind.Section when !string.IsNullOrWhiteSpace(value):
                    var main = KeySuggestions.FindMainOption(setting.Path) is { } option ? $"Did you mean {section.KeyOf(option)}? " : "";
                    Log.ValueOnSection(logger, key, main + ListKeys(section, setting.Path));
                    break;
                case SettingKind.Option when setting.Source.Value is "" && OptionKeys.NeedsValue(setting.Option!):
                    unknown.Add($"{key} (The value is empty; it must be {OptionValues.DescribeAllowed(setting.Option!)})");
                    break;
                case SettingKind.Option when OptionValues.FindSurprisingDays(setting.Option!, value) is { } days:
                    Log.TimeInDays(logger, key, value.Trim(), days);
                    break;
            }
        }

        if (unknown.Count > 0)
        {
            Log.UnknownKeys(logger, string.Join(", ", unknown));
        }
    }

    private static string? DescribeSkippedSecret(ConfiguredSection section) =>
        section switch
        {
            { SkippedSecret: null } => null,
            { Path: "" } => "Secret (At the root of the configuration it is read only with Strict; pass a section to AddDistCache)",
            { SkippedSecret: var secret } when StrongSecret.Read(secret) is not null => $"{section.KeyOf("Secret")} "
                + $"(URL-safe or unpadded Base64 is read only if {section.KeyOf("Strict")} is true; "
                + "otherwise use SecretFile, or write the secret in standard Base64)",
            { SkippedSecret: var secret } => $"{section.KeyOf("Secret")} "
                + $"(Did you mean {section.KeyOf("Cluster:SharedSecret")} or {section.KeyOf("DataProtection:Secret")}?) "
                + $"({StrongSecret.FindFailure("Secret", secret)})",
        };

    private static string? Suggest(ConfiguredSection section, Setting unknown)
    {
        // A key with a value cannot stand for a whole section.
        var meant = KeySuggestions
            .FindMeant(unknown.Path, unknown.Source.Key)
            .Select(path => section.KeyOf(unknown.Source.Value is null ? path : KeySuggestions.FindMainOption(path) ?? path))
            .ToArray();
        return meant.Length > 0 ? $"Did you mean {string.Join(" or ", meant)}? " : null;
    }

    private static string ListKeys(ConfiguredSection section, string path) =>
        $"The keys of {section.KeyOf(path)} are {OptionKeys.List(path)}";
}
