using System.Globalization;
using System.Text.RegularExpressions;

namespace DistCache.Hosting;

/// <summary>Reads sizes and times that are written with a unit, in any case and with or without a space before the unit.</summary>
internal static partial class Units
{
    /// <summary>A number with a decimal point. It has few enough digits that no product with a unit overflows a decimal.</summary>
    private const string Number = @"(?<number>[0-9]{1,15}(\.[0-9]{1,9})?)";

    /// <summary>
    /// Reads <c>512MB</c>, <c>512Mi</c> or <c>1.5 GB</c> as bytes. Every unit is 1,024 times the one before, as in Docker and in .NET's own
    /// settings, so that the two spellings of a size are equal.
    /// </summary>
    public static bool TryParseSize(string text, out long bytes)
    {
        var match = Size().Match(text);
        var power = match.Groups["prefix"].Value is [var prefix] ? "KMGT".IndexOf(char.ToUpperInvariant(prefix)) + 1 : 0;
        return TryRound(match.Success ? NumberOf(match.Groups["number"]) * (1L << (10 * power)) : -1, out bytes);
    }

    /// <summary>Reads <c>500ms</c>, <c>5 s</c>, <c>1.5h</c>, <c>2 minutes</c> or <c>1h30m</c>.</summary>
    public static bool TryParseTime(string text, out TimeSpan time)
    {
        time = default;
        var match = Time().Match(text);
        var ticks = 0m;
        foreach (var (number, unit) in match.Groups["number"].Captures.Zip(match.Groups["unit"].Captures))
        {
            if (TicksOf(unit.Value) is not { } each)
            {
                return false;
            }

            ticks += NumberOf(number) * each;
        }

        var isTime = TryRound(match.Success ? ticks : -1, out var rounded);
        time = TimeSpan.FromTicks(rounded);
        return isTime;
    }

    private static long? TicksOf(string unit) =>
        unit.ToUpperInvariant() switch
        {
            "MS" or "MSEC" or "MILLISECOND" or "MILLISECONDS" => TimeSpan.TicksPerMillisecond,
            "S" or "SEC" or "SECS" or "SECOND" or "SECONDS" => TimeSpan.TicksPerSecond,
            "M" or "MIN" or "MINS" or "MINUTE" or "MINUTES" => TimeSpan.TicksPerMinute,
            "H" or "HR" or "HRS" or "HOUR" or "HOURS" => TimeSpan.TicksPerHour,
            "D" or "DAY" or "DAYS" => TimeSpan.TicksPerDay,
            _ => null,
        };

    private static decimal NumberOf(Capture number) => decimal.Parse(number.ValueSpan, CultureInfo.InvariantCulture);

    private static bool TryRound(decimal value, out long rounded)
    {
        var fits = value is >= 0 and <= long.MaxValue;
        rounded = fits ? (long)Math.Round(value) : 0;
        return fits;
    }

    [GeneratedRegex($@"^\s*{Number}\s*((?<prefix>[KkMmGgTt])[Ii]?[Bb]?|[Bb]([Yy][Tt][Ee][Ss]?)?)\s*$", RegexOptions.ExplicitCapture)]
    private static partial Regex Size();

    [GeneratedRegex($@"^\s*({Number}\s*(?<unit>[A-Za-z]+)\s*){{1,5}}$", RegexOptions.ExplicitCapture)]
    private static partial Regex Time();
}
