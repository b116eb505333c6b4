using System.Globalization;

namespace DistCache.Transport;

/// <summary>Makes text from a peer safe for a log or a fault: a single line of limited length.</summary>
internal static class LogSanitizer
{
    private const int MaximumLength = 256;

    public static string Clean(string text) =>
        string.Concat(text.Take(MaximumLength).Select(static letter => MayStand(letter) ? letter : '?'))
        + (text.Length > MaximumLength ? "…" : "");

    /// <summary>False for characters that could end a line or change the direction of the text.</summary>
    private static bool MayStand(char letter) =>
        !char.IsControl(letter)
        && char.GetUnicodeCategory(letter)
            is not (UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator or UnicodeCategory.Format);
}
