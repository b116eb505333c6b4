using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Rejects misspelt and misplaced configuration keys, which would otherwise be ignored silently. For other unknown keys it only logs a
/// warning: they may belong to a newer release, whose configuration must still start this one.
/// </summary>
internal sealed class ConfigurationKeysValidator(IEnumerable<ConfiguredSection> sections, ILoggerFactory? loggers = null)
    : IValidateOptions<DistCacheOptions>
{
    private bool _hasWarned;

    public ValidateOptionsResult Validate(string? name, DistCacheOptions options)
    {
        var unknown = sections.SelectMany(section => section.FindUnknown()).Distinct().ToLookup(static found => found.Meant is null);
        if (loggers is not null && !Interlocked.Exchange(ref _hasWarned, true))
        {
            Warn(new SafeLogger(loggers.CreateLogger("DistCache")), [.. unknown[true].Select(static found => found.Key)]);
        }

        return unknown[false].Any()
            ? ValidateOptionsResult.Fail(
                unknown[false].Select(static found => $"The configuration key {found.Key} has no effect. Did you mean {found.Meant}?")
            )
            : ValidateOptionsResult.Success;
    }

    private void Warn(SafeLogger logger, string[] unknown)
    {
        if (unknown.Length > 0)
        {
            Log.UnknownKeys(logger, string.Join(", ", unknown));
        }

        foreach (var (key, days) in sections.SelectMany(static section => section.FindTimesInDays()))
        {
            Log.TimeInDays(logger, key, days);
        }
    }
}
