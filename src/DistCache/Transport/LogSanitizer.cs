using System.Globalization;

namespace DistCache.Transport;

/// <summary>Text that a peer wrote, on its way into a log or a fault: one line, and not too long.</summary>
internal static class LogSanitizer
{
    private const int MaximumLength = 256;

    public static string Clean(string text) =>
        string.Concat(text.Take(MaximumLength).Select(static letter => MayStand(letter) ? letter : '?'))
        + (text.Length > MaximumLength ? "…" : "");

    /// <summary>Not what ends a line, or turns the direction of what follows.</summary>
    private static bool MayStand(char letter) =>
        !char.IsControl(letter)
        && char.GetUnicodeCategory(letter)
            is not (UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator or UnicodeCategory.Format);
}
